/** `can_fail_over` on a healthy cluster, and beside faulty settings, files and limits of its servers. */
import { isAboutAccess, misconfigurationSuite } from '../../../support/misconfiguration-suite.js';

misconfigurationSuite((one) => !isAboutAccess(one));
