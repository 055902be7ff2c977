// Builds the .rpm with rpmbuild, from files that are already laid out.
import { join } from 'node:path';
import { copy, output, write } from './files.mjs';
import { installGates } from './gate.mjs';
import { description, maintainer, manifest, summary, template, version } from './project.mjs';
import { writeSystemTree } from './system-tree.mjs';

/** rpmbuild expands macros everywhere, so a literal percent sign is doubled. */
const literal = (text) => text.replaceAll('%', '%%');

function scriptlet(functions, call) {
  return literal([template('worker-units.sh'), ...functions.map(template), call].join('\n'));
}

/** In a scriptlet, $1 is the number of versions that are installed after the step. */
function spec(runtime, gates) {
  const libraries = ['libgcc_s.so.1', 'libstdc++.so.6', ...runtime.hostLibraries.map(({ name }) => name)];
  return `%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w1.gzdio

Name: pgkeeper
Version: ${version}
Release: 1
Summary: ${summary}
License: ${manifest.license}
Packager: ${literal(maintainer)}
AutoReqProv: no
Requires: libc.so.6(GLIBC_${gates.glibc})(64bit), ${libraries.map((name) => `${name}()(64bit)`).join(', ')}
Requires: coreutils, grep, sed
Provides: bundled(nodejs) = ${runtime.version}

%description
${description(runtime).join('\n')}

%pre
${scriptlet(['running-programs.sh', 'refuse-old-release.sh'], 'if [ "$1" -gt 1 ]; then refuse_old_release "$(/usr/bin/pgkeeper --version)"; fi')}

%post
${scriptlet(['restart-workers.sh'], 'if [ "$1" -gt 1 ]; then restart_workers systemctl; fi')}

%preun
${scriptlet(['running-programs.sh', 'refuse-removal.sh', 'refuse-gate-removal.sh'], `if [ "$1" -eq 0 ]; then refuse_removal && refuse_gate_removal ${gates.majors.join(' ')}; fi`)}

%files
%defattr(-,root,root,-)
/usr/bin/pgkeeper
/usr/lib/pgkeeper
${gates.files.join('\n')}
/usr/share/pgkeeper
/usr/share/bash-completion/completions/pgkeeper
/usr/share/zsh/site-functions/_pgkeeper
/usr/share/fish/vendor_completions.d/pgkeeper.fish
%doc /usr/share/man/man1/pgkeeper.1.gz
%doc /usr/share/doc/pgkeeper
%license /usr/share/licenses/pgkeeper
`;
}

export function buildRpm({ program, runtime, work, out }) {
  const tree = join(work, 'tree');
  writeSystemTree(tree, program, 'site-functions');
  for (const name of ['LICENSE', 'THIRD-PARTY-LICENSES'])
    copy(join(program, name), join(tree, 'usr/share/licenses/pgkeeper', name));
  const specFile = join(work, 'pgkeeper.spec');
  write(specFile, spec(runtime, installGates(tree, 'rpm', runtime)));
  const name = `pgkeeper-${version}-1.${runtime.names.rpm}.rpm`;
  const macros = { _topdir: work, _dbpath: join(work, 'db'), _rpmdir: out, _rpmfilename: name };
  const defines = Object.entries(macros).flatMap(([key, value]) => ['--define', `${key} ${literal(value)}`]);
  output('rpmbuild', [
    '-bb',
    '--quiet',
    '--target',
    runtime.names.rpm,
    '--buildroot',
    tree,
    ...defines,
    specFile,
  ]);
  return join(out, name);
}
