/** What the page knows, and the requests that keep it current. */
import type { Change, LagRange, LagSample, Listing, Overview } from '../data.js';
import { recall, remember } from './storage.js';

const pollMs = 1000;
/** A server that hangs delays an answer by a few seconds, so a shorter wait would raise false alarms. */
const answerMs = 7000;
const historyMs = 5000;
const storedLagMs = 60_000;
const liveLagMs = 3_600_000;

class TokenRefused extends Error {}

export class Session {
  overview: Overview | null = null;
  history: Listing<Change> | null = null;
  storedLag: Listing<LagSample> | null = null;
  /** The lag at each poll since the page was opened. */
  liveLag: readonly LagSample[] = [];
  range: LagRange = '5 min';
  /** Set while the node does not answer. `since` is by the browser's clock. */
  silence: { readonly since: number; readonly reason: string } | null = null;
  tokenRequest: 'missing' | 'wrong' | null = null;
  /** The last known dashboard of each node. A node that is down cannot be asked for it. */
  readonly dashboards = new Map<string, string>();

  readonly #onChange: () => void;
  #token = recall('sessionStorage', 'token');
  #answeredAt = Date.now();
  #historyDueAt = 0;
  #lagDueAt = 0;

  constructor(onChange: () => void) {
    this.#onChange = onChange;
  }

  start(): void {
    this.#takeTokenOfLink();
    addEventListener('hashchange', () => this.#takeTokenOfLink());
    this.#repeat(() => this.#pollOverview());
    this.#repeat(() => this.#pollHistory());
    this.#repeat(() => this.#pollLag());
  }

  useToken(token: string): void {
    this.#token = token;
    remember('sessionStorage', 'token', token);
    this.tokenRequest = null;
    this.#onChange();
  }

  /** Each node has its own origin, and so does not know the token of this tab. */
  linkTo(dashboard: string): string {
    return this.#token === null ? dashboard : `${dashboard}#token=${encodeURIComponent(this.#token)}`;
  }

  /** The token leaves the address bar, so that a copied address or a shared screen does not have it. */
  #takeTokenOfLink(): void {
    const token = new URLSearchParams(location.hash.slice(1)).get('token');
    if (token === null) return;
    window.history.replaceState(null, '', location.pathname + location.search);
    if (/^[!-~]+$/.test(token)) this.useToken(token);
  }

  useRange(range: LagRange): void {
    this.range = range;
    this.#lagDueAt = 0;
    void this.#pollLag().then(this.#onChange);
    this.#onChange();
  }

  #repeat(poll: () => Promise<void>): void {
    void (this.tokenRequest === null ? poll() : Promise.resolve()).then(() => {
      setTimeout(() => this.#repeat(poll), pollMs);
      this.#onChange();
    });
  }

  async #pollOverview(): Promise<void> {
    try {
      this.#accept(await this.#get<Overview>('data'));
      this.#answeredAt = Date.now();
      this.silence = null;
    } catch (error) {
      if (error instanceof TokenRefused) this.tokenRequest = this.#token === null ? 'missing' : 'wrong';
      else this.silence = { since: this.#answeredAt, reason: reasonOf(error) };
    }
  }

  #accept(overview: Overview): void {
    const { at, cluster } = overview;
    const before = this.overview;
    this.overview = overview;
    if (cluster === null || at === before?.at) return;
    if (cluster.epoch !== before?.cluster?.epoch) this.#historyDueAt = 0;
    for (const name of this.dashboards.keys())
      if (!cluster.members.some((member) => member.name === name)) this.dashboards.delete(name);
    for (const { name, dashboard } of cluster.members)
      if (dashboard !== null) this.dashboards.set(name, dashboard);
    const samples = cluster.members.flatMap(({ name, role, lagBytes }) =>
      role === 'standby' && lagBytes !== null ? [{ at, node: name, bytes: lagBytes }] : [],
    );
    this.liveLag = [...this.liveLag.filter((sample) => sample.at > at - liveLagMs), ...samples];
  }

  async #pollHistory(): Promise<void> {
    if (this.overview === null || Date.now() < this.#historyDueAt) return;
    this.#historyDueAt = Date.now() + historyMs;
    this.history = await this.#get<Listing<Change>>('history').catch((error) => kept(this.history, error));
  }

  async #pollLag(): Promise<void> {
    if (this.overview === null || Date.now() < this.#lagDueAt) return;
    this.#lagDueAt = Date.now() + storedLagMs;
    const { range } = this;
    const lag = await this.#get<Listing<LagSample>>(`lag?range=${encodeURIComponent(range)}`).catch(
      (error) => {
        this.#lagDueAt = Date.now() + historyMs;
        return kept(this.storedLag, error);
      },
    );
    if (range === this.range) this.storedLag = lag;
  }

  /** `path` is below the page's own, so that any prefix of a reverse proxy is kept. */
  async #get<T>(path: string): Promise<T> {
    const response = await fetch(`${location.origin}${location.pathname.replace(/\/$/, '')}/${path}`, {
      headers: this.#token === null ? {} : { authorization: `Bearer ${this.#token}` },
      signal: AbortSignal.timeout(answerMs),
    });
    if (response.status === 401) throw new TokenRefused('the token was refused');
    if (!response.ok) throw new Error(`HTTP status ${response.status}`);
    return (await response.json()) as T;
  }
}

function kept<Item>(listing: Listing<Item> | null, error: unknown): Listing<Item> {
  return { items: listing?.items ?? [], note: `Not up to date: ${reasonOf(error)}.` };
}

function reasonOf(error: unknown): string {
  if (!(error instanceof Error) || error instanceof TypeError) return 'the connection failed';
  return error.name === 'TimeoutError' ? `no answer within ${answerMs / 1000} s` : error.message;
}
