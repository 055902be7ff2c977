/** Servers that answer, but slowly. */
import { one, type Scenario } from '../scenario.js';

/** The cluster that `init` and `join` make. */
const setting = {
  nodes: 3,
  names: 'ANY 1 (n1, n2, n3)',
  settings: { keepaliveTimeMs: 1000, keepaliveCount: 5, leaseTtlMs: 3333 },
};

export const busyServers: readonly Scenario[] = [
  {
    name: 'L1 standbys with many locks elect a master',
    why: 'each round would end before the votes are granted',
    setting,
    script(stage) {
      for (const name of ['n2', 'n3']) stage.server(name).lockScanMs = 1000;
      stage.powerOff('n1');
      stage.untilAnyMaster(['n2', 'n3'], 15_000);
    },
    without: {
      rule: 'a vote that nobody has refused gets its whole deadline',
      replacements: one('core/election/voting.js', '!isRefused || ', ''),
      shows: /is master/,
    },
  },
  {
    name: 'I26 a master with slow logins stays, and reports its overload',
    why: 'its successor would inherit the load',
    setting,
    script(stage) {
      stage.server('n1').loginMs = 40_000;
      stage.run(100_000);
      stage.expectDecided('server-overloaded', 'n1');
      stage.expectNotDecided('server-retired');
      stage.server('n1').loginMs = 0;
      stage.untilDecision('n1', 'overload-ended');
    },
    without: {
      rule: "the postmaster's progress is a sign of life",
      replacements: one(
        'core/roles/master.js',
        "event.kind === 'own-probe' && event.alive",
        "event.kind === 'login-answered'",
      ),
      shows: /server-overloaded|server-retired/,
    },
  },
  {
    name: 'L1 logins that all hang for a minute cause one failover',
    why: 'no new client is served, but the cause may follow the master',
    setting,
    script(stage) {
      stage.server('n1').loginMs = 1e6;
      stage.neverMaster(['n2', 'n3'], 59_000);
      stage.untilDecision('n1', 'server-unusable', 10_000);
      const next = stage.untilAnyMaster(['n2', 'n3']);
      stage.server('n1').loginMs = 0;
      stage.server(next).loginMs = 1e6;
      stage.untilDecision(next, 'unusable-master-kept');
      stage.expectNotDecided('server-unusable', next);
    },
  },
  {
    name: 'I26 late polls of a busy master keep their sessions',
    why: 'each new login would add to the load',
    setting,
    script(stage) {
      Object.assign(stage.server('n1'), { answerMs: 1200, loginMs: 10_000 });
      stage.run(20_000);
      stage.expectNotDecided('node-lost');
      stage.expectNotDecided('master-suspected');
    },
    without: {
      rule: 'a late poll keeps its session',
      replacements: one('core/links/turn.js', 'mayBeLate(k, link, command) ?', 'false ?'),
      shows: /node-lost/,
    },
  },
  {
    name: 'L1 a master that is killed after a late poll is reported as silent',
    why: 'the history would show a crash, and leave the stall out of the downtime',
    setting,
    script(stage) {
      stage.server('n1').freeze();
      stage.run(1500);
      stage.server('n1').crash('kill -9');
      stage.untilAnyMaster(['n2', 'n3']);
      const { details } = stage.expectDecided('node-lost', 'n2');
      stage.expect('the failure is a timeout', details['failure'] === 'timeout');
    },
    without: {
      rule: 'a cut after a late poll is reported as a timeout',
      replacements: one('core/links/links.js', "wasLate && event.failure === 'cut'", 'false'),
      shows: /the failure is a timeout/,
    },
  },
  {
    name: 'I26 a master stalls for longer than its local vote, and then logs in slowly',
    why: 'a new session would answer only after T',
    setting,
    script(stage) {
      stage.server('n1').loginMs = 2000;
      stage.server('n1').freeze();
      stage.run(4200);
      stage.server('n1').thaw();
      stage.run(15_000);
      stage.expectNotDecided('server-retired');
    },
    without: {
      rule: 'the local session outlasts its vote',
      replacements: one('core/lease/lease.js', 'if (outlastsVote(k, link))', 'if (false)'),
      shows: /server-retired/,
    },
  },
  {
    name: "I26 only the backend of the master's local session hangs",
    why: 'the worker would wait for it until T, and kill a server that works',
    setting,
    script(stage) {
      for (const { connection, owner } of stage.server('n1').sessions)
        if (owner === 'n1') connection.isDropped.fill(true);
      stage.run(15_000);
      stage.expectNotDecided('server-retired');
    },
    without: {
      rule: 'a fast login ends a session that is stuck',
      replacements: one('core/own-server/logins.js', 'areFast && logins.sentAt >= overdueAt', 'false'),
      shows: /server-retired/,
    },
  },
  {
    name: "I26 a master's worker is starved of CPU time",
    why: 'its trial logins and reports would use up the time that the renewals need',
    setting,
    script(stage) {
      const starve = (rounds: number) => {
        for (let round = 0; round < rounds; round++) {
          stage.host('n1').stallWorker();
          stage.run(900);
          stage.host('n1').resumeWorker(true);
          stage.run(10);
        }
      };
      starve(1);
      stage.run(5000);
      stage.expectNotDecided('server-overloaded');
      starve(4);
      stage.expectDecided('server-overloaded', 'n1');
      const { end } = stage.server('n1');
      starve(30);
      stage.expect('nothing is written, also no change of R', stage.server('n1').end === end);
      stage.untilDecision('n1', 'overload-ended', 10_000);
      stage.until('the events are written', () => stage.server('n1').end > end, 1000);
    },
  },
  {
    name: "I26 a standby's worker stalls for longer than T",
    why: "it would take its own delay for the master's silence",
    setting,
    script(stage) {
      stage.host('n2').stallWorker();
      stage.run(8000);
      stage.host('n2').resumeWorker(true);
      stage.run(5000);
      stage.expectNotDecided('master-suspected');
    },
    without: {
      rule: 'only an overdue poll starts a suspicion',
      replacements: one('core/detection/suspicion.js', ' || answersInTime(link)', ''),
      shows: /master-suspected/,
    },
  },
  {
    name: 'I26 a stall of the majority that nearly ends the lease is reported',
    why: 'the operator would learn of it only from the outage after a longer one',
    setting,
    script(stage) {
      const stall = (names: readonly string[], ms: number) => {
        for (const name of names) stage.server(name).freeze();
        stage.run(ms);
        for (const name of names) stage.server(name).thaw();
        stage.run(3000);
      };
      stall(['n2'], 2200);
      stall(['n2', 'n3'], 1000);
      stage.expectNotDecided('renewal-late');
      stall(['n2', 'n3'], 2200);
      const comfortableMs = Number(stage.expectDecided('renewal-late', 'n1').details['comfortableMs']);
      stage.expect('T is 10 to 13 s', comfortableMs >= 10_000 && comfortableMs <= 13_000);
    },
  },
];
