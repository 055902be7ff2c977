/**
 * Keeps the HTTP listener in step with the settings. A listener that cannot start is logged and tried again.
 * It never ends the worker, which would put the server at risk.
 */
import type { Listener, ListenerOptions } from '../../http/listener.js';
import type { Routes } from '../../http/route.js';
import type { Logger } from '../../logging.js';
import { messageOf } from '../../text/error-text.js';
import type { RouteSources } from './http-routes.js';

const retryMs = 1000;

export class HttpService {
  readonly #sources: RouteSources;
  readonly #logger: Logger;
  #routes: Routes | null = null;
  #wanted: ListenerOptions | null = null;
  #listener: Listener | null = null;
  #restarts: Promise<void> = Promise.resolve();
  #retry: NodeJS.Timeout | undefined;
  #loggedFailure = '';

  constructor(sources: RouteSources, logger: Logger) {
    this.#sources = sources;
    this.#logger = logger;
  }

  /** Null stops the listener. */
  configure(wanted: ListenerOptions | null): void {
    if (JSON.stringify(wanted) === JSON.stringify(this.#wanted)) return;
    this.#wanted = wanted;
    this.#restartSoon();
  }

  #restartSoon(): void {
    this.#restarts = this.#restarts.then(() => this.#restart());
  }

  async #restart(): Promise<void> {
    clearTimeout(this.#retry);
    this.#listener?.close();
    this.#listener = null;
    const wanted = this.#wanted;
    if (wanted === null) return;
    const address = `${wanted.host ?? '*'}:${wanted.port}`;
    try {
      // Loaded on demand, so that a worker without a listener does not pay for it in memory.
      const { listen, routesOf } = await import('./http-routes.js');
      this.#routes ??= routesOf(this.#sources);
      this.#listener = await listen(wanted, this.#routes, (error) =>
        this.#logger.warn(`an HTTP request failed: ${messageOf(error)}`),
      );
      this.#loggedFailure = '';
      this.#logger.info(`listening for ${wanted.tls === null ? 'HTTP' : 'HTTPS'} on ${address}`);
    } catch (error) {
      const failure = `cannot listen for HTTP on ${address}: ${messageOf(error)}; retrying`;
      if (failure !== this.#loggedFailure) this.#logger.error(failure);
      this.#loggedFailure = failure;
      this.#retry = setTimeout(() => this.#restartSoon(), retryMs).unref();
    }
  }
}
