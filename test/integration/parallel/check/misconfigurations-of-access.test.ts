/** `can_fail_over` beside faulty rules, passwords, certificates and rights. */
import { isAboutAccess, misconfigurationSuite } from '../../../support/misconfiguration-suite.js';

misconfigurationSuite(isAboutAccess);
