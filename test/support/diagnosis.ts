/** What the commands show of a poll, for unit tests. */
import type { ClusterPoll } from '../../src/cli/cluster/cluster-poll.js';
import { explanationOf } from '../../src/cli/commands/explain.js';
import { diagnose, findingsFor, type Survey } from '../../src/cli/diagnosis/diagnose.js';

export const explained = (cluster: ClusterPoll) => explanationOf(diagnose({ cluster }));

export const checked = (survey: Survey) => findingsFor('check', diagnose(survey));
