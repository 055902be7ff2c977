/** What the commands show of a poll, for unit tests. */

import { explanationOf } from '../../src/cli/commands/explain.js';
import type { ClusterPoll } from '../../src/cluster/polls/cluster-poll.js';
import { diagnose, findingsFor, type Inspection } from '../../src/diagnosis/diagnose.js';

export const explained = (cluster: ClusterPoll) => explanationOf(diagnose({ cluster }));

export const checked = (inspection: Inspection) => findingsFor('check', diagnose(inspection));
