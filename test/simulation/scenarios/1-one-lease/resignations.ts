/**
 * Sync off: a resignation spares the other nodes the wait for a former master's lease. An outdated
 * resignation must not count (I21).
 */

import { one, type Scenario } from '../scenario.js';
import { crashesForGood, mustServe, restartWorker, writesOn } from '../steps/cluster.js';
import { endHolder, keepsLeftSessions } from './abandoned-sessions.js';

const others = ['n2', 'n3'];

export const resignations: readonly Scenario[] = [
  {
    name: "I21 the master's server crashes right after its worker restarted",
    why: 'nobody has to wait for a lease whose holder says that it is over',
    setting: { nodes: 3, names: '' },
    script(stage) {
      restartWorker(stage);
      stage.run(3000);
      stage.expect('n1 leads again', stage.isMaster('n1'));
      crashesForGood(stage, 'n1');
      stage.run(2000);
      stage.expect(
        'another one leads',
        others.some((name) => stage.isMaster(name)),
      );
      stage.server('n1').startFails = false;
    },
    without: {
      rule: 'the votes of a dead server go with the resignation',
      replacements: one('core/lease/lease.js', 'resigns: k.resigns', 'resigns: false'),
      shows: /another one leads/,
    },
  },
  {
    name: 'I21 a master resigns in sessions that it loses, is elected again through new ones, and the voters reset those',
    why: 'the abandoned sessions still say that its server is dead',
    setting: { nodes: 3, names: '' },
    script(stage) {
      for (const name of others) stage.host(name).stallWorker();
      stage.server('n1').crash('kill -9');
      stage.untilDecision('n1', 'server-retired');
      stage.run(100);
      stage.setPaths(['n1'], others, 'reject');
      stage.run(6000);
      stage.setPaths(['n1'], others, 'up');
      stage.untilMaster('n1');
      for (const name of others) stage.host(name).resumeWorker();
      writesOn(stage, ['n1'], 20_000);
      stage.cut('n1', others);
      stage.setPaths(others, ['n1'], 'reject');
      for (const name of others) {
        endHolder(stage, name);
        stage.resetStream(name);
      }
      for (const name of others) stage.endSessionOn('n1', name);
      writesOn(stage, ['n1', ...others], 30_000);
    },
    without: {
      rule: 'a worker that takes a vote ends its abandoned sessions on that voter',
      replacements: [],
      inModel: keepsLeftSessions,
      shows: /^S1: /,
    },
  },
  {
    name: "I21 the master's server is lost for good, and its worker reaches only one of the two other nodes",
    why: 'that worker is never silent, and its resignation is on no majority',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.run(20_000);
      stage.cut('n1', 'n3');
      stage.run(30_000);
      crashesForGood(stage, 'n1');
      mustServe(stage, 40_000);
      stage.server('n1').startFails = false;
    },
    without: {
      rule: 'votes that were kept for T are no part of a lease',
      replacements: one('core/election/voting.js', ' || isNeverSilent(k, oldMaster)', ''),
      shows: /^L1: /,
    },
  },
];
