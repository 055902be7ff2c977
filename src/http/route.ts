/** What the listener needs from a route, and the answers that routes have in common. */
import type { NodeView } from '../core/node-view.js';
import type { HeldChecks } from './held-checks.js';

export interface Answer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Buffer;
}

/** What a route may need of its connection. */
export interface Caller {
  /** For signed requests. Null if the listener asks for no token. */
  readonly tokenDigest?: Buffer | null;
  /** HAProxy's `http-check send-state`: whether it takes this node for up. */
  readonly isSeenUp: boolean | undefined;
  /** The listener does not close the connection to make room, until `released` resolves. */
  readonly keepOpen: (released: Promise<void>) => void;
}

export interface Route {
  /** Answered without the bearer token. */
  readonly isOpen: boolean;
  /** `isAuthorized`: the request has the token, or none is configured. `address` is the client's. */
  readonly answer: (
    query: URLSearchParams,
    isAuthorized: boolean,
    address?: string,
    caller?: Caller,
  ) => Answer | Promise<Answer>;
}

/** By path. */
export type Routes = ReadonlyMap<string, Route>;

export interface RoleRequest {
  /** The aliases of /primary count as it. */
  readonly check: 'primary' | 'stepped-down' | 'other';
  readonly query: URLSearchParams;
  readonly address: string;
}

/** Whether an operator asked that this server leave the cluster. */
export type Removal = 'wanted' | 'unwanted';

/** What the worker knows without asking a server. */
export interface NodeSource {
  /** The node at this moment. */
  readonly view: () => NodeView;
  readonly clusterName: () => string;
  /** Null until the worker has read the registry. */
  readonly systemIdentifier?: () => string | null;
  /** False once the worker stops. A hung worker gives no answer, because it shares the event loop. */
  readonly isLive: () => boolean;
  readonly version: string;
  readonly hasPatroniMetrics?: () => boolean;
  readonly removal?: () => Removal | null;
  /** Without it, every check is answered at once. */
  readonly heldChecks?: HeldChecks;
  /** Called when the request arrives, also if the answer is held. */
  readonly onRoleCheck?: (request: RoleRequest) => void;
}

const jsonHeaders = { 'content-type': 'application/json' };

export function jsonAnswer(value: unknown): Answer {
  return { status: 200, headers: jsonHeaders, body: `${JSON.stringify(value)}\n` };
}

/** JSON with a space after each colon and comma, as Patroni writes it. Checks match such a body as text. */
export function patroniAnswer(value: unknown, status = 200): Answer {
  const text = JSON.stringify(value, null, 1).replace(/(,?)\n */g, (_, comma) => (comma ? ', ' : ''));
  return { status, headers: jsonHeaders, body: `${text}\n` };
}

export function textAnswer(status: number, text: string): Answer {
  return { status, headers: { 'content-type': 'text/plain; charset=utf-8' }, body: `${text}\n` };
}

export function withHeader(answer: Answer, name: string, value: string): Answer {
  return { ...answer, headers: { ...answer.headers, [name]: value } };
}
