/** Says what to do about an error of pgBackRest in `backup setup`. Pure. */
import { passphraseOption } from './config-text.js';

const hints: readonly (readonly [RegExp, string])[] = [
  [
    /cannot be decrypted/,
    `Give the ${passphraseOption} with which the repository was made. Every host that uses it has that in pgBackRest's file. If its line had quotes or a comment back then, they are part of the passphrase: write the whole line as it was.`,
  ],
  [
    /forbids dots/,
    'A bucket with a dot in its name needs pgBackRest 2.58 or newer, and --s3-uri-style path. Or use a bucket without a dot.',
  ],
  [
    /expected protocol 'https'|wrong version number|packet length too long/,
    'This pgBackRest talks to S3 only with TLS. Give the storage a certificate, or put a TLS proxy before it, and use https://. A self-signed certificate will do, with --s3-ca-file.',
  ],
  [
    /unable to verify certificate/,
    'For a private CA or a self-signed certificate, add --s3-ca-file FILE, or repo1-storage-ca-file=FILE in your own file.',
  ],
  [
    /unable to set user-defined CA/,
    "The CA's file must be in PEM format, and readable for the servers' user.",
  ],
  [
    /unable to find hostname/,
    'Give the endpoint by a name that its certificate has. Old releases of pgBackRest accept no address among the alternative names.',
  ],
  [
    /NoSuchBucket|with 404/,
    'Correct the name of the bucket, or create the bucket. pgBackRest does not create it.',
  ],
  [/RequestTimeTooSkewed/, "Set this host's clock."],
  [
    /AuthorizationHeaderMalformed|PermanentRedirect|with 301/,
    'Check the region and the endpoint of the bucket.',
  ],
  [
    /with 40[13]/,
    'Check repo1-s3-key, repo1-s3-key-secret and the region. The key must be allowed to list, read, write and delete in the bucket.',
  ],
  [/unable to (get address|connect)|timeout/, "Check the storage's host and port, and the firewall."],
];

/** `cause` is a line of `backup-output.ts`. */
export function hintsFor(cause: string): readonly string[] {
  const found = hints.find(([pattern]) => pattern.test(cause));
  return found === undefined ? [] : [found[1]];
}
