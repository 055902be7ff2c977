// What the hosts with Red Hat's layout need from this machine, which has Debian's.
import { cpSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { debianServerHeaders, downloadDebianPackages, downloadWithDependencies } from '../debian-files.mjs';

/** The words that run a command with /usr/pgsql-15 and its headers in place. Only that command sees them. */
export function withRedHatServer(folder) {
  const prefix = join(folder, 'usr/pgsql-15');
  rmSync(prefix, { recursive: true, force: true });
  mkdirSync(join(prefix, 'include'), { recursive: true });
  symlinkSync('/usr/lib/postgresql/15/bin', join(prefix, 'bin'));
  symlinkSync(debianServerHeaders(15), join(prefix, 'include/server'));
  const script = 'mount -t overlay overlay -o "lowerdir=$0/usr:/usr" /usr && exec "$@"';
  return ['unshare', '--mount', 'sh', '-c', script, folder];
}

/** A folder with the server's headers, and with the packages of rpm and a compiler that `image` lacks. It is made once. */
export function redHatTools(folder, image) {
  const tools = join(folder, 'tools');
  if (existsSync(tools)) return tools;
  const work = mkdtempSync(`${tools}-`);
  try {
    const status = `Dir::State::status=${join(image, 'var/lib/dpkg/status')}`;
    for (const [name, packages] of Object.entries({ rpm: ['rpm'], compiler: ['gcc', 'make', 'libc6-dev'] })) {
      downloadDebianPackages([[...downloadWithDependencies, ...packages]], work, [status]);
      mkdirSync(join(work, 'tools'), { recursive: true });
      renameSync(join(work, 'archives'), join(work, 'tools', name));
    }
    cpSync(debianServerHeaders(15), join(work, 'tools/headers'), { recursive: true });
    renameSync(join(work, 'tools'), tools);
    return tools;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}
