/** How others learn that a node's data are stale (I36). Its worker keeps a session of this name on the local server. */
import { isWorkerSql } from '../client/worker-role.js';

export const staleNotice = 'pgkeeper stale data';

export const isStaleSql = `exists (select from pg_stat_activity a where a.application_name = '${staleNotice}' and ${isWorkerSql})`;
