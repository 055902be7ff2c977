/** What the commands show of a poll, for unit tests. */

import { explanationOf } from '../../src/cli/commands/explain.js';
import { diagnose, findingsFor, type Inspection } from '../../src/cluster/diagnosis/diagnose.js';
import type { ClusterPoll } from '../../src/cluster/polls/cluster-poll.js';

export const explained = (cluster: ClusterPoll) => explanationOf(diagnose({ cluster }));

export const checked = (inspection: Inspection) => findingsFor('check', diagnose(inspection));
