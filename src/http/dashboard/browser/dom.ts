/**
 * Describes elements, and brings the document in line with a description. Elements that stay are updated in
 * place, so focus, selection and opened details survive a refresh. A string always becomes a text node.
 */

type Listener = (event: Event) => void;

/** `key` identifies an element among its siblings. A function listens to the event of that name. */
type Attributes = Readonly<Record<string, string | number | boolean | null | Listener>>;

export interface View {
  readonly tag: string;
  readonly attributes: Attributes;
  readonly children: readonly (View | string)[];
}

export type Content = View | string | null | false | readonly Content[];

/** `selector` is a tag with its classes, as in 'p.note.small'. */
export function h(selector: string, attributes: Attributes = {}, ...content: readonly Content[]): View {
  const [tag = '', ...classes] = selector.split('.');
  return {
    tag,
    attributes: classes.length === 0 ? attributes : { class: classes.join(' '), ...attributes },
    children: flattened(content),
  };
}

function flattened(content: Content): readonly (View | string)[] {
  if (content === null || content === false) return [];
  return typeof content === 'string' || 'tag' in content ? [content] : content.flatMap(flattened);
}

const shown = new WeakMap<Node, View>();

/** Without a key, siblings of the same tag and first class are matched in their order. */
function identityOf(view: View | string | undefined): string {
  if (typeof view !== 'object') return '';
  const { key, class: classes = '' } = view.attributes;
  return `${view.tag} ${key ?? String(classes).split(' ')[0]}`;
}

export function render(parent: Element, content: Content): void {
  const unused = [...parent.childNodes];
  const pairs = flattened(content).map((view) => {
    const identity = identityOf(view);
    const index = unused.findIndex((node) => identityOf(shown.get(node)) === identity);
    return { view, node: (index < 0 ? undefined : unused.splice(index, 1)[0]) ?? create(parent, view) };
  });
  // Remove first. Otherwise the nodes that stay would be moved, and a moved element loses the focus.
  for (const node of unused) node.remove();
  pairs.forEach(({ view, node }, index) => {
    if (typeof view !== 'string') update(node as HTMLElement, view);
    else if (node.nodeValue !== view) node.nodeValue = view;
    const present = parent.childNodes[index] ?? null;
    if (present !== node) parent.insertBefore(node, present);
  });
}

function create(parent: Element, view: View | string): ChildNode {
  if (typeof view === 'string') return document.createTextNode(view);
  const isSvg = view.tag === 'svg' || parent instanceof SVGElement;
  const element = isSvg
    ? document.createElementNS('http://www.w3.org/2000/svg', view.tag)
    : document.createElement(view.tag);
  for (const [name, value] of Object.entries(view.attributes))
    if (typeof value === 'function')
      element.addEventListener(name, (event) => {
        const listener = shown.get(element)?.attributes[name];
        if (typeof listener === 'function') listener(event);
      });
  return element;
}

/** Compares with the last description, not with the element: what the user changed, such as `open`, stays. */
function update(element: HTMLElement, view: View): void {
  const before = shown.get(element)?.attributes ?? {};
  shown.set(element, view);
  for (const name of Object.keys({ ...before, ...view.attributes })) {
    const value = view.attributes[name] ?? null;
    if (name === 'key' || typeof value === 'function' || value === before[name]) continue;
    if (value === null || value === false) element.removeAttribute(name);
    // The Content-Security-Policy forbids the style attribute, but not this property.
    else if (name === 'style') element.style.cssText = String(value);
    else element.setAttribute(name, value === true ? '' : String(value));
  }
  render(element, view.children);
}
