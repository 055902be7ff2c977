/** The entry point of the dashboard in the browser: puts the sections together, and redraws them. */
import { backups } from './backups.js';
import { banner, header, healthOf } from './banner.js';
import { type Content, h, render } from './dom.js';
import { history } from './history.js';
import { lagChart } from './lag-chart.js';
import { note } from './parts.js';
import { picture } from './picture.js';
import { Session } from './session.js';
import { takeover } from './takeover.js';
import { restoreTheme } from './theme.js';
import { tokenForm } from './token-form.js';
import { warnings } from './warnings.js';

const session = new Session(draw);

function sections(): Content {
  if (session.tokenRequest !== null) return tokenForm(session);
  const { overview, silence } = session;
  const cluster = overview?.cluster ?? null;
  return [
    banner(session),
    overview !== null &&
      h(
        silence === null ? 'div.panels' : 'div.panels.stale',
        {},
        cluster !== null && [picture(cluster), takeover(cluster.takeover), warnings(cluster.warnings)],
        history(session.history, overview.at),
        lagChart(session, overview.at),
        cluster?.backups != null && backups(cluster.backups, overview.at),
      ),
  ];
}

/** A tab in the background shows the health in its title. */
function title(): string {
  const { overview } = session;
  if (overview === null) return 'pgkeeper';
  const level = { ok: 'OK', warning: 'Warning', problem: 'PROBLEM' }[healthOf(session).level];
  return `${level} · ${overview.clusterName || overview.node} · pgkeeper`;
}

function draw(): void {
  const version = session.overview?.version;
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  render(document.body, [
    header(session),
    h('main', {}, sections()),
    h('footer', {}, version !== undefined && note(`pgkeeper ${version} · read-only · times in ${zone}`)),
  ]);
  if (document.title !== title()) document.title = title();
}

restoreTheme();
document.body.replaceChildren();
for (const event of ['resize', 'click']) addEventListener(event, draw);
draw();
session.start();
