/**
 * Keeps the HTTP listener in step with the settings. A listener that cannot start is logged and tried again.
 * It never ends the worker, which would put the server at risk.
 */
import { maskConninfo } from '../../core/formats/conninfo.js';
import type { Listener, ListenerOptions } from '../../http/listener.js';
import type { Routes } from '../../http/route.js';
import type { Logger } from '../../logging.js';
import { datesOf, type EndDate, parseCertificates } from '../../postgres/client/end-dates.js';
import { messageOf } from '../../text/error-text.js';
import type { RouteSources } from './route-sources.js';

const retryMs = 1000;

export class HttpService {
  readonly #sources: RouteSources;
  readonly #logger: Logger;
  #routes: Routes | null = null;
  #wanted: ListenerOptions | null = null;
  #listener: Listener | null = null;
  #restarts: Promise<void> = Promise.resolve();
  #retry: NodeJS.Timeout | undefined;
  #error: string | undefined;
  readonly #onChange: () => void;

  /** `onChange` is called when `error` has changed. */
  constructor(sources: RouteSources, logger: Logger, onChange: () => void) {
    this.#onChange = onChange;
    this.#sources = sources;
    this.#logger = logger;
  }

  /** Why the listener is closed, or '' if it is open. Undefined while none is wanted. */
  get error(): string | undefined {
    return this.#error;
  }

  /** Null stops the listener. With the same options, the port stays open and the files are read again. */
  configure(wanted: ListenerOptions | null): void {
    const isSame = JSON.stringify(wanted) === JSON.stringify(this.#wanted);
    this.#wanted = wanted;
    if (isSame) this.#restarts = this.#restarts.then(() => this.#reloadFiles('reload'));
    else this.#restartSoon();
  }

  /** The worker has stored another token. */
  reloadToken(): void {
    this.#restarts = this.#restarts.then(() => this.#reloadFiles('reloadToken'));
  }

  /** Those of the certificates in use, which a renewed file replaces only at a reload. */
  endDates(): readonly EndDate[] {
    const certificates = parseCertificates(this.#listener?.certificates() ?? '');
    return datesOf('http-certificate', this.#wanted?.tls?.certFile ?? '', certificates);
  }

  async #reloadFiles(how: 'reload' | 'reloadToken'): Promise<void> {
    try {
      await this.#listener?.[how]();
    } catch (error) {
      this.#logger.error(`the HTTP listener keeps its old certificate and token: ${messageOf(error)}`);
    }
  }

  #setError(error: string | undefined): void {
    if (error === this.#error) return;
    this.#error = error;
    this.#onChange();
  }

  #restartSoon(): void {
    this.#restarts = this.#restarts.then(() => this.#restart());
  }

  async #restart(): Promise<void> {
    clearTimeout(this.#retry);
    this.#listener?.close();
    this.#listener = null;
    const wanted = this.#wanted;
    if (wanted === null) return this.#setError(undefined);
    const address = `${wanted.host ?? '*'}:${wanted.port}`;
    try {
      // Loaded on demand, so that a worker without a listener does not pay for it in memory.
      const { listen, createRoutes } = await import('./http-routes.js');
      this.#routes ??= createRoutes(this.#sources);
      this.#listener = await listen(wanted, this.#routes, (error) =>
        this.#logger.warn(`an HTTP request failed: ${maskConninfo(messageOf(error))}`),
      );
      this.#setError('');
      this.#logger.info(`listening for ${wanted.tls === null ? 'HTTP' : 'HTTPS'} on ${address}`);
    } catch (error) {
      const failure = `cannot listen for HTTP on ${address}: ${messageOf(error)}`;
      if (failure !== this.#error) this.#logger.error(`${failure}; retrying`);
      this.#setError(failure);
      this.#retry = setTimeout(() => this.#restartSoon(), retryMs).unref();
    }
  }
}
