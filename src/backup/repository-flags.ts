/** Declares the options that name a backup repository. `readRepositoryFlags` reads them. */
import { type Command, Option } from 'commander';

export const repositoryOptionNames = [
  'repository',
  's3Endpoint',
  's3Region',
  's3UriStyle',
  's3CaFile',
  'secretsFile',
];

/** `prefix` begins each description. */
export function addRepositoryOptions(command: Command, prefix = ''): Command {
  return command
    .option(
      '--repository <place>',
      `${prefix}where backups are kept: a directory that all hosts have mounted, or s3://BUCKET/PATH (default: as in pgBackRest's configuration)`,
    )
    .option('--s3-endpoint <url>', `${prefix}the S3 server, as https://HOST or https://HOST:PORT`)
    .option('--s3-region <name>', `${prefix}the region of the bucket`)
    .addOption(
      new Option(
        '--s3-uri-style <style>',
        `${prefix}whether the bucket is part of the host name or of the path (default: host for Amazon, otherwise path)`,
      ).choices(['host', 'path']),
    )
    .option(
      '--s3-ca-file <file>',
      `${prefix}the certificate of the S3 server's private CA, or its self-signed certificate`,
    )
    .option(
      '--secrets-file <file>',
      `${prefix}for S3, a file with the lines repo1-s3-key=, repo1-s3-key-secret= and repo1-cipher-pass= (default: ask)`,
    );
}
