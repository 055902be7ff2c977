/**
 * What `join` takes from pgBackRest's file on another node. The server's user can write that file, and root acts on
 * the result. So only a validated place passes, and no other option. Pure.
 */

import { secretDigest } from '../../backup/setup/config-file.js';
import { type Options, optionsOf, parseConfig, passphraseOption } from '../../backup/setup/config-text.js';
import { parseRepository } from '../../backup/setup/folder.js';
import {
  endpointOption,
  normalEndpoint,
  parseS3Url,
  type RepositoryFlags,
} from '../../backup/setup/s3-options.js';
import { CommandFailure, refused, wrongUsage } from '../../terminal/exit-codes.js';

/** `text` is the file of `node`, as `backup setup` writes it. */
export function repositoryFlagsIn(node: string, text: string): RepositoryFlags {
  try {
    const { repository, storage } = parseConfig(text);
    return repository.startsWith('s3:')
      ? s3FlagsOf(repository, storage)
      : { repository: parseRepository(repository) };
  } catch (error) {
    if (!(error instanceof CommandFailure)) throw error;
    throw refused(`pgBackRest's file on ${node} names no valid repository`, [
      'Correct it there, with pgkeeper backup setup --repository.',
    ]);
  }
}

function s3FlagsOf(repository: string, storage: Options): RepositoryFlags {
  parseS3Url(repository);
  const s3Endpoint = normalEndpoint(storage.get(endpointOption) ?? '');
  const [s3Region = '', s3UriStyle = 'host'] = [
    storage.get('repo1-s3-region'),
    storage.get('repo1-s3-uri-style'),
  ];
  if (s3Endpoint === null || !/^[\w.-]+$/.test(s3Region) || !/^(host|path)$/.test(s3UriStyle))
    throw wrongUsage('invalid place');
  return { repository, s3Endpoint, s3Region, s3UriStyle };
}

/** `text` has a digest in place of each secret. */
export function refuseOtherPassphrase(node: string, text: string, storage: Options): void {
  const [digest, passphrase] = [optionsOf(text).get(passphraseOption), storage.get(passphraseOption)];
  if (digest !== undefined && passphrase !== undefined && digest !== secretDigest(passphrase))
    throw refused(`the passphrase differs from that of ${node}; nothing was changed`, [
      `Give the ${passphraseOption} that the other hosts have in pgBackRest's file.`,
    ]);
}
