// npm's `prepare` step: builds dist/. npm runs it before it packs the project, also for an install from git.
import { build, installBuildTools, root } from './setup.mjs';

const { npm_config_global, npm_config_location, npm_config_install_links } = process.env;
const isGlobal = npm_config_global === 'true' || npm_config_location === 'global';
const isTemporaryClone = /[\\/]tmp[\\/]git-clone[^\\/]*[\\/]?$/.test(root);

// npm prepares a git dependency with a second `npm install` in a temporary clone, which inherits --global.
// That replaces the installed package with a link to the clone. npm then deletes the clone, and exits with 0.
if (isGlobal && isTemporaryClone && npm_config_install_links !== 'true') {
  console.error(
    'pgkeeper: npm would leave a dead link instead of the program. Run the command again with --install-links:\n' +
      '  npm install -g --install-links --allow-git=all git+URL',
  );
  process.exit(1);
}
installBuildTools();
build();
