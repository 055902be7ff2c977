/** Adds to a worker's verdict on proposed rules what they would mean behind the proxies that it knows. */

import { join } from 'node:path';
import { isOwnPool } from '../../postgres/upkeep/pool-login.js';
import { readFileIfExists } from '../../settings/cluster/set-file.js';
import { rulesNow, rulesWith } from '../../settings/hba/hba-file.js';
import { addressesOfPool } from '../../settings/hba/known-logins.js';
import type { HbaVerdict } from '../../settings/hba/report.js';
import { type Rule, ruleText } from '../../settings/hba/rules.js';
import { blockTextOf } from '../../settings/hba/shared-block.js';
import { type HbaNode, shortened } from '../../settings/hba/validate.js';
import { addressesIn, addressListName, parseAddressList } from './address-list.js';
import { type Lending, lendingFix, lendingsOf, lendingText } from './lending-rules.js';
import { serverRulesOf } from './server-rules.js';

/** A rule that lends an address already is only named, so that it cannot hold up an urgent change of other rules. */
export async function withLending(
  verdict: HbaVerdict,
  text: string,
  { file, dataDirectory }: HbaNode,
  consoles: readonly string[],
): Promise<HbaVerdict> {
  if (verdict.problems.length > 0) return verdict;
  const sources = [
    ...addressesIn(parseAddressList(await readFileIfExists(join(dataDirectory, addressListName)))),
    ...(await Promise.all(consoles.filter(isOwnPool).map(addressesOfPool))).flat(),
  ];
  const lendingsIn = async (rules: readonly Rule[]): Promise<readonly Lending[]> =>
    lendingsOf(await serverRulesOf(rules), sources);
  const keyOf = ({ rule, sources: matched }: Lending): string => `${ruleText(rule)} ${matched}`;
  const known = new Set((await lendingsIn(rulesNow(file))).map(keyOf));
  const after = await lendingsIn(rulesWith(file, blockTextOf(text)));
  const texts = (isKnown: boolean): readonly string[] =>
    shortened(
      after
        .filter((one) => known.has(keyOf(one)) === isKnown)
        .map((one) => `${lendingText(one)}; ${lendingFix}`),
    );
  return { ...verdict, problems: texts(false), warnings: [...texts(true), ...verdict.warnings] };
}
