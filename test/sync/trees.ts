/** Builds and changes the trees of a pair by paths, and carries out plans on them alone. */
import {
  changed,
  correct,
  type PlanRules,
  planSync,
  recordAction,
  SIDES,
  type Side,
  type SyncAction,
  type SyncItem,
  type SyncPlan,
  SyncTree,
} from '../../src/sync/plan/index.js'

export const RULES: PlanRules = {
  writable: { local: true, remote: true },
  keepsRemoved: false,
  hasOnlyGrown: () => false,
  label: () => ({ device: 'laptop', day: '2026-12-26' }),
  interimPrefix: '.dps-moving-',
  isExcluded: () => false,
  isJunkFile: (name) => name === '.DS_Store',
  nameProblem: () => undefined,
  isHeld: () => false,
  isSurelyGone: () => true,
}

/** What a user does on one side. Each method does nothing if it is not possible. */
export class Editor {
  readonly #tree: SyncTree
  readonly #side: Side

  constructor(tree: SyncTree, side: Side) {
    this.#tree = tree
    this.#side = side
  }

  find(path: string): SyncItem | undefined {
    let item: SyncItem | undefined = this.#tree.root
    for (const name of path === '' ? [] : path.split('/'))
      item = item && this.#tree.child(item, this.#side, name)
    return item
  }

  #freePlace(path: string): { parent: SyncItem; name: string } | undefined {
    const names = path.split('/')
    const [name, parent] = [names.pop()!, this.find(names.join('/'))]
    return parent?.folder && !this.find(path) ? { parent, name } : undefined
  }

  /** @param content undefined for a folder */
  write(path: string, content?: string): void {
    const [item, place] = [this.find(path), this.#freePlace(path)]
    if (item && !item.folder && content !== undefined)
      this.#tree.set(item, this.#side, changed(item[this.#side]!, { content }))
    if (!place) return
    this.#tree.set(this.#tree.newItem(content === undefined), this.#side, {
      ...place,
      kind: content === undefined ? 'folder' : 'file',
      content: content ?? '',
      cid: undefined,
      sizeBytes: 1,
      mode: 0o644,
      mtimeMs: 0,
    })
  }

  remove(path: string): void {
    const item = this.find(path)
    if (item) this.#tree.drop(item, this.#side)
  }

  move(from: string, to: string): void {
    const [item, place] = [this.find(from), this.#freePlace(to)]
    if (item && place && !this.#tree.isInside(place.parent, item, this.#side))
      this.#tree.set(item, this.#side, changed(item[this.#side]!, place))
  }

  /** Sorted, like `a/` for a folder and `a/b=1` for a file with its content. */
  list(): string[] {
    const [tree, side] = [this.#tree, this.#side]
    const lineOf = (item: SyncItem) =>
      tree.pathOf(item, side) + (item.folder ? '/' : `=${item[side]!.content}`)
    return tree.subtree(tree.root, side).slice(1).map(lineOf).sort()
  }

  /** @param edit like `a/` or `a/b=1` (write), `-a` (remove) or `a>b` (move) */
  edit(edit: string): void {
    const [path, other] = edit.replace(/^-|\/$/, '').split(/[=>]/) as [string, string?]
    if (edit.startsWith('-')) this.remove(path)
    else if (edit.includes('>')) this.move(path, other!)
    else this.write(path, other)
  }
}

export class Pair {
  readonly tree = new SyncTree()
  readonly local = new Editor(this.tree, 'local')
  readonly remote = new Editor(this.tree, 'remote')
  /** The actions of the last `sync`. */
  actions: SyncAction[] = []

  /**
   * Plans and acts until nothing is left to do.
   *
   * @param fails says which actions are left out, as if they had failed
   * @returns the last plan
   */
  sync(rules: Partial<PlanRules> = {}, fails = () => false): SyncPlan {
    const { tree } = this
    this.actions = []
    for (let rounds = 0; rounds < 500; rounds++) {
      const plan = planSync(tree, { ...RULES, ...rules })
      // The remote tree stands for the cluster here, so it keeps what is not selected.
      const corrections = plan.corrections.filter(({ type }) => type !== 'unlist')
      for (const correction of corrections) correct(tree, correction)
      if (corrections.length > 0) continue
      if (plan.actions.length === 0) return plan
      // As in the engine, removals come last, and children before their folders.
      const order = ({ type, item, side }: SyncAction) =>
        type === 'remove' || type === 'evict' ? 1 / tree.pathOf(item, side).length : 0
      for (const action of plan.actions.sort((a, b) => order(a) - order(b))) {
        if (fails() || !this.#isPossible(action)) continue
        this.actions.push(action)
        recordAction(tree, action)
      }
    }
    throw new Error(`the plans never end: ${SIDES.map((side) => this[side].list()).join(' | ')}`)
  }

  #isPossible(action: SyncAction): boolean {
    const { type, item, side } = action
    if ('to' in action) return !this.tree.isInside(action.to.parent, item, side)
    const isLocalRemoval = side === 'local' && (type === 'remove' || type === 'evict')
    return !(isLocalRemoval && item.folder?.local.size)
  }
}
