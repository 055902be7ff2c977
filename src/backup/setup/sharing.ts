/** Decides which of the other nodes use this host's repository. Pure. */
import { refused } from '../../terminal/exit-codes.js';
import { secretDigest, wholeText } from './config-file.js';
import { optionsOf, originOf, parseConfig, passphraseOption } from './config-text.js';
import { isSetUp } from './decision.js';
import type { NodeFacts } from './nodes.js';
import { endpointOption, normalEndpoint } from './s3-options.js';

export interface RemoteView {
  readonly repository: string;
  /** The text of pgBackRest's options on this host, as they will be. */
  readonly text: string;
  /** And as they were. */
  readonly textBefore: string;
  /** This host has options outside its file. */
  readonly hasAdditions: boolean;
  readonly hasStanza: boolean;
  /** A segment of the master will prove that this host sees the cluster's repository. */
  readonly isArchiving: boolean;
  readonly hasMark: (node: string) => boolean;
}

const endpointOf = (text: string): string | null => normalEndpoint(optionsOf(text).get(endpointOption) ?? '');

/** `others` are the nodes but this one. */
export function sharingRemote(others: readonly NodeFacts[], view: RemoteView): readonly NodeFacts[] {
  const { repository, text, textBefore, hasStanza, isArchiving, hasMark } = view;
  const passphrase = optionsOf(text).get(passphraseOption);
  const isOurs = ({ config }: NodeFacts): boolean => originOf(config.text) === 'ours';
  const hasOtherPassphrase = ({ config }: NodeFacts): boolean => {
    const digest = optionsOf(wholeText(config)).get(passphraseOption);
    return digest !== undefined && digest !== (passphrase === undefined ? null : secretDigest(passphrase));
  };
  const alike = others.filter((node) => isSetUp(node, repository));
  const names = (nodes: readonly NodeFacts[]): string => nodes.map(({ name }) => name).join(', ');
  // A host that changes its own values may be the first of several to be corrected.
  const before = optionsOf(textBefore);
  const wasHere = parseConfig(textBefore).repository === repository;
  const differing = alike.filter(hasOtherPassphrase);
  if (differing.length > 0 && !hasStanza && !(wasHere && before.get(passphraseOption) !== passphrase))
    throw refused(`the passphrase differs from that of ${names(differing)}; nothing was changed`, [
      `All hosts need the same ${passphraseOption}. If the other one is wrong, correct it on that host first.`,
    ]);
  const unseen = alike.filter((node) => isOurs(node) && !parseConfig(node.config.text ?? '').isProvisional);
  if (unseen.length > 0 && !hasStanza && !wasHere)
    throw refused(
      `the nodes do not share the repository: this host does not see the files that ${names(unseen)} has written to ${repository}; nothing was changed`,
      [
        'Give the same endpoint on every host. If the bucket was emptied, run this command on that host first.',
      ],
    );
  return others.filter((node) => {
    const theirs = wholeText(node.config);
    if (hasOtherPassphrase(node)) return false;
    const named = parseConfig(theirs);
    // Its files in conf.d were not found if they have other names than this host's.
    if (view.hasAdditions && (named.repository === '' || named.dataDirectory === ''))
      return hasMark(node.name);
    if (!alike.includes(node)) return false;
    return hasMark(node.name) || ((isArchiving || !isOurs(node)) && endpointOf(theirs) === endpointOf(text));
  });
}
