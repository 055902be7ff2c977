/** Changes this host: writes the files, and starts or reloads the programs. It can undo all of that. */

import { flushUnitLinks, systemctl } from '../../../host/units/services.js';
import { pollUntil } from '../../../poll-until.js';
import { childrenOf, listensAt, socketsOf } from '../../../process/tcp-sockets.js';
import { messageOf } from '../../../text/error-text.js';
import { type Endpoint, endpointText } from '../../files/haproxy-cfg.js';
import type { FileWrite } from '../files.js';
import { UndoableWrites } from './host-files.js';
import { processesOf, readUnit, refuseOtherConfig, type Unit } from './units.js';

export type Action = 'start' | 'reload' | 'restart' | 'none';

/** `isLoaded`: the program has passed a test with the files that it is to have. */
export function actionFor({ pid }: Pick<Unit, 'pid'>, isLoaded: boolean, needsRestart: boolean): Action {
  if (pid === null) return 'start';
  if (needsRestart) return 'restart';
  return isLoaded ? 'none' : 'reload';
}

export class HostChanges {
  readonly #timeoutMs: number;
  readonly #files = new UndoableWrites();
  readonly #enabled: Unit[] = [];
  readonly #activated: { readonly unit: Unit; readonly action: Action }[] = [];
  #isTouched = false;

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  get isTouched(): boolean {
    return this.#isTouched;
  }

  write(writes: readonly FileWrite[]): void {
    this.#isTouched = true;
    for (const write of writes) this.#files.write(write);
  }

  async enable(units: readonly Unit[]): Promise<void> {
    this.#isTouched = true;
    await systemctl('daemon-reload');
    for (const unit of units.filter(({ isEnabled }) => !isEnabled)) {
      this.#enabled.push(unit);
      await systemctl('enable', unit.service.unit);
      if (!(await readUnit(unit.service)).isEnabled)
        throw new Error(`systemctl has not enabled ${unit.service.unit}`);
    }
    flushUnitLinks();
  }

  /** Returns when the program listens at `places` with its new files. */
  async activate(unit: Unit, action: Action, places: readonly Endpoint[]): Promise<void> {
    this.#isTouched = true;
    this.#activated.push({ unit, action });
    await this.#run(unit, action, places);
    // A stopped program had no command line to examine.
    if (action === 'start') refuseOtherConfig(await readUnit(unit.service));
  }

  /** Returns what could not be undone. */
  async rollBack(): Promise<readonly string[]> {
    const problems: string[] = [];
    const attempt = async (work: () => unknown): Promise<void> => {
      try {
        await work();
      } catch (error) {
        problems.push(messageOf(error));
      }
    };
    for (const { unit, action } of this.#activated.toReversed())
      if (action !== 'reload') await attempt(() => systemctl('stop', unit.service.unit));
    await attempt(() => this.#files.undo());
    for (const { service } of this.#enabled) await attempt(() => systemctl('disable', service.unit));
    await attempt(() => systemctl('daemon-reload'));
    for (const { unit, action } of this.#activated.filter((one) => one.action !== 'start'))
      await attempt(async () => {
        const now = await readUnit(unit.service);
        await this.#run(now, now.pid === null ? 'start' : action, []);
      });
    return problems;
  }

  async #run({ service, pid }: Unit, action: Action, places: readonly Endpoint[]): Promise<void> {
    // HAProxy reloads after systemctl has returned. If that fails, its old process goes on.
    const replaced = action === 'reload' && service.name === 'haproxy' && pid !== null ? childrenOf(pid) : [];
    // Unlike "start", this does not wait for a unit that is between two automatic restarts.
    await systemctl(action === 'reload' ? 'reload' : 'restart', service.unit);
    const unit = await readUnit(service);
    if (unit.pid === null) throw new Error(`${service.title} has stopped`);
    const isReady = (): boolean => {
      const current = processesOf(unit).filter((one) => !replaced.includes(one));
      if (replaced.length > 0 && (current.length < 2 || socketsOf(replaced).some((one) => one.isListening)))
        return false;
      const sockets = socketsOf(current);
      return places.every(({ host, port }) => sockets.some((one) => listensAt(one, host, port)));
    };
    if (await pollUntil({ everyMs: 100, timeoutMs: this.#timeoutMs }, isReady)) return;
    throw new Error(
      replaced.length > 0
        ? `${service.title} has not loaded its file`
        : `${service.title} does not listen at ${places.map(endpointText).join(' and ')}`,
    );
  }
}
