/**
 * Computes the actions that make the two sides of a pair identical. The planner does no I/O and
 * does not modify the tree.
 *
 * It performs a three-way merge. For each unsettled item, the local and remote states are compared
 * with the base, which is the state on which both sides last agreed. Items keep their identity when
 * they move, so location, content and attributes are merged separately.
 *
 * A plan contains only actions that are possible now and do not depend on each other. The caller
 * executes them and plans again until nothing is left. Multi-step changes, such as swapping two
 * names through an interim name, emerge from successive plans, so no pending work has to be saved
 * and a crash between steps is harmless.
 *
 * Conflicts are resolved without comparing clocks, and without losing data:
 *
 * - A modification or a move wins over a removal.
 * - If both sides changed a file's content, both versions are kept and one becomes a conflict copy.
 * - If both sides moved an item, the cluster's move wins.
 * - An item without a base is never treated as removed, so dropping a base is the safe fallback
 *   when in doubt.
 *
 * Some decisions only change the tree. They are returned as corrections, which invalidate the rest
 * of the plan. The number of files per plan is limited (see `CLASS_FILES_MAX`), so that a small
 * change does not wait behind a large backlog.
 */
import {
  agreedEntry,
  type Correction,
  isTransfer,
  type SyncAction,
  wantedEntry,
} from './actions.js'
import { isEarlierState } from './earlier.js'
import {
  type ItemPlace,
  isExecutable,
  isSameAttributes,
  isSameContent,
  isSameEntry,
  isSamePlace,
  otherSide,
  SIDES,
  type Side,
  type SyncEntry,
  type SyncItem,
} from './entry.js'
import {
  conflictName,
  IGNORE_FILE,
  interimName,
  isConflictName,
  isInterimName,
  originalName,
} from './names.js'
import type { SyncTree } from './tree.js'

/**
 * Maximum number of files per action class that one plan transfers or updates. The rest wait for a
 * later plan. An action class groups files with the same action type, the same side and a similar
 * size, so that a small change never waits behind many large ones.
 */
const CLASS_FILES_MAX = 10_000
/**
 * Number of most recently discovered items that are never deferred to a later plan, because the
 * user may have just saved them.
 */
const NEWEST_ITEMS = 100

export interface PlanRules {
  /** Which sides sync is allowed to change. */
  writable: Readonly<Record<Side, boolean>>
  /**
   * If true, files that are removed on one side are kept on the other. A one-way pair then also
   * keeps files that are replaced.
   */
  keepsRemoved: boolean
  /**
   * After a rollback of the cluster, the highest remote version that can still be compared with
   * versions recorded before the rollback.
   */
  sharedIndex?: number | undefined
  /**
   * Checks whether the source file of a one-way pair is known to differ from its copy only by
   * appended data.
   */
  hasOnlyGrown(item: SyncItem): boolean
  /** Returns the device name and date to use in the names of conflict copies. */
  label(): { device: string; day: string }
  /** Prefix of the temporary names that this pair gives to items during moves. */
  interimPrefix: string
  /**
   * Checks whether a path is ignored or not selected. The caller has already established that its
   * ancestors are not excluded.
   */
  isExcluded(path: string, isFolder: boolean): boolean
  /**
   * Checks whether the user has selected this folder, or one below it, by its path.
   * @default false
   */
  leadsToSelection?(path: string): boolean
  /**
   * Checks whether a file with this name is disposable, so that it may be deleted with its folder.
   */
  isJunkFile(name: string): boolean
  /**
   * Checks whether an ignored entry with this name may be moved to the trash with its folder.
   * @default no entry may
   */
  isSidecar?(name: string, isFolder?: boolean): boolean
  /**
   * True if a local disk may have dropped out. Removing an empty folder from the drive then counts
   * as a loss.
   */
  mayLackDisk?: boolean
  /**
   * Returns the reason why the local file system does not allow a name, or undefined if it does.
   */
  nameProblem(name: string): string | undefined
  /**
   * Checks whether the item must be skipped for now, because it is being written or has just
   * failed.
   */
  isHeld(item: SyncItem): boolean
  /**
   * Checks whether the item is awaiting the user's confirmation. Such an item keeps its location on
   * both sides, and so do its removed ancestors.
   */
  isAsked?(item: SyncItem): boolean
  /**
   * Checks whether the cluster has refused to move or remove the item because that would change a
   * read-only folder. The item is then restored at its old local path, and the entry at the new
   * path is synced as a copy.
   */
  isImmovable?(item: SyncItem): boolean
  /**
   * Checks whether an action from an earlier plan is still running for the item. Such an action is
   * never deferred.
   */
  isRunning?(item: SyncItem): boolean
  /**
   * Checks whether an item that is missing on this side is confirmed gone. Returns false while it
   * may still turn up elsewhere.
   */
  isSurelyGone(item: SyncItem, side: Side): boolean
}

export interface SyncPlan {
  /**
   * Changes to the tree. If there are any, apply them and plan again, because the rest of this plan
   * is invalid.
   */
  corrections: Correction[]
  /** Local files that must be hashed before anything can be decided about them. */
  unread: SyncItem[]
  /**
   * The actions to execute now. If very many files have changed, some actions are deferred, but
   * `losses` and `pending` still count them.
   */
  actions: SyncAction[]
  /**
   * The files to be removed or replaced on each side, including those that must wait. See also
   * `mayLackDisk`.
   */
  losses: Record<Side, SyncItem[]>
  /** Items that cannot be synced until the user intervenes, each with the reason. */
  obstacles: { item: SyncItem; reason: string }[]
  /**
   * Number of items that have an action or are waiting for one, and the bytes that they may need to
   * transfer.
   */
  pending: { items: number; sizeBytes: number }
  /**
   * Number of files whose change or removal is not propagated, because the other side is not
   * writable.
   */
  diverged: number
}

/**
 * Compares base, local and remote (a three-way merge), and returns the next actions. It doesn't
 * change the tree.
 */
export function planSync(tree: SyncTree, rules: PlanRules): SyncPlan {
  return new Planner(tree, rules).plan()
}

/**
 * The outcome for an item that was removed on one side.
 *
 * - `kept`: the item or a descendant has changed, and a change wins over a removal
 * - `pinned`: a local folder contains nothing but ignored files
 * - `asked`: the item or a descendant is awaiting the user's confirmation
 */
type Fate = 'removed' | 'kept' | 'asked' | 'pinned' | 'undecided'

/**
 * The possible outcomes for a removed folder, in order of precedence. The folder gets the first
 * outcome that applies to any of its children.
 */
const FATES_OF_FOLDERS: readonly Fate[] = ['kept', 'asked', 'undecided', 'pinned']

/** A name collision: `item` needs a name that `holder` currently has. */
interface Blockage {
  item: SyncItem
  side: Side
  name: string
  holder: SyncItem
}

class Planner {
  readonly #tree: SyncTree
  readonly #rules: PlanRules
  /** The side on which conflict copies are created. */
  readonly #conflictSide: Side
  readonly #plan: SyncPlan = {
    corrections: [],
    unread: [],
    actions: [],
    losses: { local: [], remote: [] },
    obstacles: [],
    pending: { items: 0, sizeBytes: 0 },
    diverged: 0,
  }
  readonly #fates = new Map<SyncItem, Fate>()
  readonly #excluded = { local: new Map<SyncItem, boolean>(), remote: new Map<SyncItem, boolean>() }
  /** Names that this plan's actions have reserved, by side and folder. */
  readonly #claimed: Record<Side, Map<SyncItem, Set<string>>> = {
    local: new Map(),
    remote: new Map(),
  }
  readonly #blockages: Blockage[] = []
  /** Items that have an action in this plan. */
  readonly #busy = new Set<SyncItem>()
  /** Number of planned actions in each action class. See {@link CLASS_FILES_MAX}. */
  readonly #classes = new Map<string, number>()
  /** True if an action has been deferred to a later plan. */
  #hasDeferred = false
  /** True if a pending decision will resolve itself later, without any action. */
  #isWaiting = false
  /** True if an item is waiting for a scan, a read or a retry. */
  #mayGoOn = false
  /**
   * Local items that may be excluded, and need a decision even if they are settled. The set grows
   * while it is iterated.
   */
  readonly #leftBehind = new Set<SyncItem>()
  /** The skipped names of each local folder, normalised as the file system compares them. */
  readonly #skipped = new Map<SyncItem, Set<string>>()

  constructor(tree: SyncTree, rules: PlanRules) {
    this.#tree = tree
    this.#rules = rules
    this.#conflictSide = rules.writable.local ? 'local' : 'remote'
  }

  plan(): SyncPlan {
    const plan = this.#plan
    // If names collide on the local disk, the oldest item, which has the lowest id, gets the name.
    const items = [...this.#tree.unsettled].sort((a, b) => a.id - b.id)
    for (const item of items) this.#findJoin(item)
    if (plan.corrections.length > 0) return plan
    for (const item of this.#tree.unselected) this.#leftBehind.add(item)
    for (const item of items) this.#decide(item)
    for (const item of this.#leftBehind) if (!this.#tree.unsettled.has(item)) this.#decide(item)
    // A split replaces items that other corrections may refer to.
    const split = plan.corrections.find(({ type }) => type === 'split')
    if (split) plan.corrections = [split]
    this.#unblock()
    // A removed file's data may have moved into a file that has not been transferred yet.
    if (this.#hasDeferred)
      plan.actions = plan.actions.filter(
        (each) => !isRemoval(each) || this.#isIgnoreFile(each.item),
      )
    // In this case, everything that is still pending is blocked by an obstacle.
    if (
      plan.obstacles.length > 0 &&
      plan.actions.length === 0 &&
      !this.#mayGoOn &&
      !this.#isWaiting
    )
      plan.pending = { items: 0, sizeBytes: 0 }
    return plan
  }

  #findJoin(local: SyncItem): void {
    if (local.local === undefined || local.remote !== undefined) return
    const remote = this.#tree.child(local.local.parent, 'remote', local.local.name)
    if (remote === undefined || remote.local !== undefined || (local.base && remote.base)) return
    if (!local.folder !== !remote.folder || this.#isExcluded(remote, 'remote')) return
    this.#plan.corrections.push({ type: 'join', local, remote })
  }

  #decide(item: SyncItem): void {
    const { base, local, remote } = item
    const isHeld = this.#rules.isHeld(item)
    this.#mayGoOn ||= isHeld || isUnread(item)
    if (!local && !remote) this.#correct('forget', item)
    else if (isHeld) this.#wait(item)
    else if (isUnread(item)) {
      this.#plan.unread.push(item)
      this.#wait(item)
    } else if (this.#rules.isAsked?.(item)) this.#wait(item)
    else if (this.#tree.lost.has(item) && local && remote && isSameContent(local, remote)) {
      this.#repair(item)
    } else if (remote && this.#isExcluded(item, 'remote')) this.#decideExcluded(item)
    else if (local && remote) this.#decideShared(item)
    else if (base) this.#decideRemoved(item, local ? 'local' : 'remote')
    else this.#create(item, local ? 'remote' : 'local')
  }

  #repair(item: SyncItem): void {
    const reason =
      'the drive has lost this file, and this folder is download-only: upload the local copy manually'
    if (this.#rules.writable.remote) this.#act({ type: 'repair', item, side: 'remote' })
    else this.#plan.obstacles.push({ item, reason })
  }

  #create(item: SyncItem, side: Side): void {
    if (!this.#rules.writable[side]) return
    if (side === 'remote' && this.#isExcluded(item, 'local')) {
      const reason =
        'its folder is not selected for sync, so it is never uploaded: move it, or ignore it'
      // An upload-only pair keeps all local files, and its selection only determines which ones are
      // uploaded.
      if (!item.folder && this.#rules.writable.local) this.#plan.obstacles.push({ item, reason })
      return
    }
    if (this.#defers({ type: 'create', item, side })) return
    if (this.#claim(item, side, item[otherSide(side)]!)) this.#act({ type: 'create', item, side })
  }

  /** Plans for a previously synced item that now exists only on `side`. */
  #decideRemoved(item: SyncItem, side: Side): void {
    const fate = this.#fate(item, side)
    const { parent, name } = item[side]!
    if (fate === 'kept') {
      if (this.#isInterim(name)) this.#renameForConflict('move', item, side)
      else this.#correct('forget', item)
    } else if (!this.#rules.writable[side]) this.#plan.diverged += item.folder ? 0 : 1
    else if (fate === 'undecided' || this.#isAsked(item, side)) this.#wait(item)
    else if (fate === 'pinned') {
      const pin = this.#pinOf(item)
      if (pin === undefined) return
      const reason = `it was removed from the drive, but is kept here because it contains "${pin}", which is not synced: move or delete that item`
      this.#plan.obstacles.push({ item, reason })
    } else {
      if (this.#isLoss(item, side)) this.#plan.losses[side].push(item)
      const goesWithParent =
        side === 'remote' && parent.base && !parent.local && this.#fate(parent, side) === 'removed'
      if (!goesWithParent) this.#act({ type: 'remove', item, side })
    }
  }

  /**
   * Checks whether a removal counts as a loss in its own right. A folder with synced entries is
   * counted through those entries instead.
   */
  #isLoss(item: SyncItem, side: Side): boolean {
    if (!item.folder) return true
    if (side === 'local' || !this.#rules.mayLackDisk) return false
    return !this.#tree.children(item, side).some(({ base }) => base)
  }

  /**
   * Checks whether the item is awaiting the user's confirmation. Also true for a removed folder
   * that contains, or is next to, items that are.
   */
  #isAsked(item: SyncItem, side: Side): boolean {
    if (this.#rules.isAsked === undefined) return false
    if (this.#rules.isAsked(item)) return true
    if (!item.folder || !item.base || item[otherSide(side)]) return false
    const fate = this.#fate(item, side)
    return fate === 'asked' || (fate !== 'kept' && this.#isAsked(item[side]!.parent, side))
  }

  /** Returns the cached outcome for a previously synced item that now exists only on `side`. */
  #fate(item: SyncItem, side: Side): Fate {
    let fate = this.#fates.get(item)
    if (fate === undefined) {
      fate = this.#findFate(item, side)
      this.#fates.set(item, fate)
    }
    return fate
  }

  #findFate(item: SyncItem, side: Side): Fate {
    const [base, entry] = [item.base!, item[side]!]
    if (this.#rules.isAsked?.(item)) return 'asked'
    const isSure = this.#rules.isSurelyGone(item, otherSide(side))
    if (!isSure || this.#rules.isHeld(item) || isUnread(item) || this.#tree.unlisted.has(item)) {
      this.#isWaiting ||= !isSure
      return 'undecided'
    }
    const isChanged = !isSameContent(entry, base) || isExecutable(entry) !== isExecutable(base)
    const isMoved = !isSamePlace(this.#placeOf(item, side), base)
    if (isChanged || isMoved || this.#rules.keepsRemoved) return 'kept'
    if (side === 'remote' && this.#rules.isImmovable?.(item)) return 'kept'
    const fates = new Set(
      this.#tree.children(item, side).map((each) => this.#fateInRemoved(each, side)),
    )
    if (side === 'local' && this.#pinOf(item) !== undefined) fates.add('pinned')
    return FATES_OF_FOLDERS.find((each) => fates.has(each)) ?? 'removed'
  }

  /**
   * Returns the name of an unsynced entry that prevents a local folder from being removed, if there
   * is one.
   */
  #pinOf({ folder }: SyncItem): string | undefined {
    const skipped = [...(folder?.skipped ?? [])]
    return skipped.find(([name, reason]) => reason !== '' || !this.#rules.isSidecar?.(name))?.[0]
  }

  /**
   * Returns how a child affects the outcome for its folder, which was removed on the other side.
   */
  #fateInRemoved(child: SyncItem, side: Side): Fate {
    const { parent, name } = child[side]!
    if (side === 'remote' && this.#isExcluded(child, side) && !child.local) {
      if (this.#rules.isSidecar?.(name, child.folder !== undefined)) return 'removed'
      return !child.folder && this.#rules.isJunkFile(name) ? 'removed' : 'kept'
    }
    if (child.local && child.remote)
      return this.#targetOf(child).parent === parent ? 'kept' : 'undecided'
    return child.base ? this.#fate(child, side) : 'kept'
  }

  /** Plans for an item that exists on both sides. */
  #decideShared(item: SyncItem): void {
    const agreed = agreedEntry(item)
    if (agreed && !(item.base && isSameEntry(agreed, item.base))) this.#correct('agree', item)
    // The older remote file was renamed to a conflict copy before a crash. The newer local file
    // must not follow that rename.
    else if (item.formerVersion !== undefined && !isSamePlace(item.local!, item.remote!))
      this.#correct('split', item)
    else if (SIDES.some((side) => this.#move(item, side))) this.#noteReplacement(item)
    else if (!item.folder) this.#decideContent(item)
  }

  /**
   * If a moved file will also be replaced, counts the replacement right away, so that a
   * confirmation request holds back both steps.
   */
  #noteReplacement(item: SyncItem): void {
    const { writable, keepsRemoved } = this.#rules
    if (!item.base || keepsRemoved || isSameContent(item.local!, item.remote!)) return
    const side = SIDES.find((each) => writable[each] && isSameContent(item[each]!, item.base!))
    if (side) this.#plan.losses[side].push(item)
  }

  /**
   * Plans the move of an item on one side, if it needs one.
   * @returns whether the item needs no other action in this plan
   */
  #move(item: SyncItem, side: Side): boolean {
    const to = this.#targetOf(item)
    if (isSamePlace(item[side]!, to)) return false
    if (side === 'remote' && this.#closesCycle(item)) {
      if (!this.#hasInterimName(item, side)) this.#correct('yield', item)
      // The cluster has no other location for the item that could win.
      else if (this.#rules.writable.remote) this.#renameForConflict('move', item, side)
      return true
    }
    if (!this.#rules.writable[side]) return false
    if (side === 'remote' && (this.#isOutOfReach(to) || this.#rules.isImmovable?.(item))) {
      this.#correct('split', item)
      return true
    }
    if (this.#tree.isInside(to.parent, item, side)) this.#wait(item)
    else if (this.#claim(item, side, to)) this.#act({ type: 'move', item, side, to })
    return this.#busy.has(item)
  }

  /**
   * Checks whether a location is in a folder that is never uploaded, or is occupied by a remote
   * item that is never synced.
   */
  #isOutOfReach({ parent, name }: ItemPlace): boolean {
    if (!this.#tree.has(parent, 'remote')) return this.#isExcluded(parent, 'local')
    const holder = this.#tree.child(parent, 'remote', name)
    return holder !== undefined && !holder.local && this.#isExcluded(holder, 'remote')
  }

  /**
   * Returns the location where an item should end up. If both sides have moved it, the cluster's
   * move wins.
   */
  #targetOf(item: SyncItem): ItemPlace {
    if (!item.local || !item.remote) return (item.local ?? item.remote)!
    const remote = this.#placeOf(item, 'remote')
    return item.base && isSamePlace(remote, item.base) ? this.#placeOf(item, 'local') : remote
  }

  /**
   * Returns an item's location on one side. An interim name does not count as a move, so the base
   * location is returned for it.
   */
  #placeOf(item: SyncItem, side: Side): ItemPlace {
    return this.#hasInterimName(item, side) ? item.base! : item[side]!
  }

  /**
   * Checks whether an item has one of this pair's interim names. Returns false if its base has an
   * interim name too, because two pairs would otherwise undo each other's renames forever.
   */
  #hasInterimName(item: SyncItem, side: Side): boolean {
    const { base } = item
    return base !== undefined && this.#isInterim(item[side]!.name) && !isInterimName(base.name)
  }

  #isInterim(name: string): boolean {
    return name.startsWith(this.#rules.interimPrefix)
  }

  /**
   * Checks whether the local move of a folder, combined with moves in the cluster, would put the
   * folder inside itself.
   */
  #closesCycle(item: SyncItem): boolean {
    if (!item.folder) return false
    const seen = new Set<SyncItem>()
    let at = item
    while ((at.local || at.remote) && !seen.has(at)) {
      seen.add(at)
      at = this.#targetOf(at).parent
    }
    return at === item
  }

  #decideContent(item: SyncItem): void {
    const { base, local, remote } = item as SyncItem & Record<Side, SyncEntry>
    const { writable } = this.#rules
    if (isSameContent(local, remote)) {
      const actions = SIDES.map((side) => ({ type: 'attributes' as const, item, side }))
      const action = actions.find((each) => {
        return writable[each.side] && !isSameAttributes(wantedEntry(each), item[each.side]!)
      })
      if (action) this.#act(action)
    } else if (base === undefined) {
      this.#keepBoth(item)
    } else if (isSameContent(remote, base)) this.#update(item, 'remote')
    else if (isSameContent(local, base)) this.#update(item, 'local')
    // Drop the base first. Otherwise, after a crash, the conflict rename would look like a move by
    // the user.
    else this.#correct('forget', item)
  }

  /**
   * Checks, during a merge, whether the local file is known to be a later version of the remote
   * file.
   */
  #isRemoteOlder(item: SyncItem): boolean {
    const { formerVersion, version } = item
    if (formerVersion === undefined) return false
    const isComparable = formerVersion > 0 && version <= (this.#rules.sharedIndex ?? 0)
    return isComparable ? version <= formerVersion : isEarlierState(item, item.remote!)
  }

  #update(item: SyncItem, side: Side): void {
    if (!this.#rules.writable[side]) {
      this.#plan.diverged++
      return
    }
    // An edit is indistinguishable from a new file that reuses the name of a removed one, as
    // cameras do.
    const mayBeNew = this.#rules.keepsRemoved && !this.#rules.writable[otherSide(side)]
    if (mayBeNew || (side === 'remote' && isZeroed(item))) {
      this.#correct(isSamePlace(item.local!, item.remote!) ? 'forget' : 'split', item)
      return
    }
    this.#plan.losses[side].push(item)
    this.#act({ type: 'update', item, side })
  }

  /**
   * Resolves a conflict for a file that has no base and differs between the sides. A version is
   * overwritten only if its content is preserved in another file.
   */
  #keepBoth(item: SyncItem): void {
    const side =
      this.#rules.writable.remote && this.#isRemoteOlder(item) ? 'remote' : this.#conflictSide
    if (this.#hasConflictCopy(item, side) || this.#rules.hasOnlyGrown(item))
      this.#act({ type: 'update', item, side })
    else this.#renameForConflict('conflict', item, side)
  }

  /**
   * Checks whether an existing conflict copy already has the content that a new copy would
   * preserve.
   */
  #hasConflictCopy(item: SyncItem, replaced: Side): boolean {
    const entry = item[replaced]!
    const original = originalName(entry.name)
    // In a two-way pair, only a copy that has reached the cluster counts.
    const side = this.#rules.writable.remote ? 'remote' : 'local'
    for (const other of this.#tree.conflicts) {
      const copy = other[side]
      if (other === item || copy?.parent !== entry.parent || !isSameContent(copy, entry)) continue
      // A synced copy that has changed on one side may be about to lose this content.
      if (other.base && this.#tree.unsettled.has(other)) continue
      if (this.#tree.lost.has(other)) continue
      if (isConflictName(copy.name) && originalName(copy.name) === original) return true
    }
    return false
  }

  #renameForConflict(type: 'move' | 'conflict', item: SyncItem, side: Side): void {
    const { parent } = item[side]!
    const own = this.#placeOf(item, side).name
    // Strip the leading dot, so that the new name is not an interim name.
    const given = {
      name: this.#isInterim(own) ? own.slice(1) : own,
      isFolder: item.folder !== undefined,
    }
    for (let number = 1; ; number++) {
      const name = conflictName(given, this.#rules.label(), number)
      const isTaken = SIDES.some((each) => this.#tree.child(parent, each, name))
      if (isTaken || this.#isSkipped({ parent, name }) || !this.#take(side, { parent, name }))
        continue
      this.#act({ type, item, side, to: { parent, name } })
      return
    }
  }

  /**
   * Plans for an item whose remote path is ignored or not selected. Its local copy is removed once
   * it has no unsynced changes.
   */
  #decideExcluded(item: SyncItem): void {
    const { base, local, remote, folder } = item
    if (local === undefined) {
      if (base) this.#correct('forget', item)
      else if (folder?.remoteCount) this.#correct('unlist', item)
      return
    }
    if (base && this.#move(item, 'remote')) return
    for (const child of this.#tree.children(item, 'local')) this.#leftBehind.add(child)
    const isClean = folder
      ? folder.local.size === 0 && !folder.skipped
      : isSameContent(local, remote!) || (base !== undefined && isSameContent(local, base))
    const renamed = this.#rules.writable.local ? this.#renamedSelection(item) : undefined
    if (renamed === item) {
      const reason = `it is now ${this.#tree.pathOf(item, 'remote')} in the drive, which is not selected for sync: change the folders that are selected with --only`
      this.#plan.obstacles.push({ item, reason })
    } else if (isClean) {
      if (this.#rules.writable.local && renamed === undefined) this.#dropLocalCopy(item)
    } else if (folder) {
      const reason =
        'it was moved to a location that is not synced, but is kept here because it contains unsynced files'
      const hasMoved = !isSamePlace(local, remote!) || !this.#isExcluded(item, 'local')
      if (hasMoved && this.#hasUnsynced(item)) this.#plan.obstacles.push({ item, reason })
    } else if (base && isSameContent(remote!, base)) this.#update(item, 'remote')
    else {
      const reason =
        'it is not selected for sync, but is kept here because it differs from the file in the drive'
      this.#plan.obstacles.push({ item, reason })
    }
  }

  /**
   * Returns the selected folder that contains a local item, if it has left the selection because it
   * was moved in the drive. The user still wants its files, so they are kept.
   */
  #renamedSelection(item: SyncItem): SyncItem | undefined {
    for (let at = item; at !== this.#tree.root; at = at.local!.parent) {
      if (!at.folder || !at.remote || isSamePlace(at.local!, at.remote)) continue
      if (!this.#isExcluded(at, 'remote')) return undefined
      if (this.#rules.leadsToSelection?.(this.#tree.pathOf(at, 'local'))) return at
    }
    return undefined
  }

  /**
   * Plans to drop the local copy of an excluded item. If the item was moved out of the synced
   * folders in the cluster, this is treated as an ordinary removal.
   */
  #dropLocalCopy(item: SyncItem): void {
    if (item.folder || this.#isExcluded(item, 'local'))
      this.#act({ type: 'evict', item, side: 'local' })
    else if (item.base && !this.#rules.keepsRemoved) {
      this.#plan.losses.local.push(item)
      this.#act({ type: 'remove', item, side: 'local' })
    } else {
      // The user wants to keep the file, so the moved item becomes a new item at its old location.
      let moved = item
      while (this.#isExcluded(moved.local!.parent, 'remote')) moved = moved.local!.parent
      this.#correct('split', moved)
    }
  }

  /** Checks whether a local folder contains anything that is never uploaded. */
  #hasUnsynced(item: SyncItem): boolean {
    return this.#tree
      .subtree(item, 'local')
      .some((each) => each.folder?.skipped || (!each.remote && this.#isExcluded(each, 'local')))
  }

  #isExcluded(item: SyncItem, side: Side): boolean {
    const entry = item[side]
    if (entry === undefined) return false
    let isExcluded = this.#excluded[side].get(item)
    if (isExcluded === undefined) {
      isExcluded =
        this.#isExcluded(entry.parent, side) ||
        this.#rules.isExcluded(this.#tree.pathOf(item, side), item.folder !== undefined)
      if (item.folder) this.#excluded[side].set(item, isExcluded)
    }
    return isExcluded
  }

  /**
   * Reserves a name for the item and returns true, or records why the name is not available yet and
   * returns false.
   */
  #claim(item: SyncItem, side: Side, place: ItemPlace): boolean {
    const { parent, name } = place
    const reason = side === 'local' ? this.#whyNotHere(place) : undefined
    if (reason !== undefined) {
      this.#plan.obstacles.push({ item, reason })
      return false
    }
    const holder = this.#tree.child(parent, side, name) ?? item
    if (holder !== item) {
      this.#blockages.push({ item, side, name, holder })
      return false
    }
    const isReady = this.#tree.has(parent, side) && !this.#tree.unlisted.has(parent)
    if (isReady && this.#take(side, place)) return true
    this.#wait(item)
    return false
  }

  #isSkipped({ parent, name }: ItemPlace): boolean {
    const { skipped } = parent.folder!
    if (skipped === undefined) return false
    const { localKey } = this.#tree
    if (!this.#skipped.has(parent))
      this.#skipped.set(parent, new Set([...skipped.keys()].map(localKey)))
    return this.#skipped.get(parent)!.has(localKey(name))
  }

  #whyNotHere(place: ItemPlace): string | undefined {
    if (this.#isSkipped(place)) return 'a local item that is not synced already has this name'
    const problem = this.#rules.nameProblem(place.name)
    return problem && `the name is not allowed on this system: ${problem}`
  }

  #take(side: Side, { parent, name }: ItemPlace): boolean {
    const key = side === 'local' ? this.#tree.localKey(name) : name
    const names = this.#claimed[side].get(parent) ?? new Set()
    this.#claimed[side].set(parent, names)
    return !names.has(key) && Boolean(names.add(key))
  }

  /**
   * Resolves the name collisions that would not clear by waiting, by renaming the blocking item or
   * reporting an obstacle.
   */
  #unblock(): void {
    const { actions, unread, obstacles } = this.#plan
    const isStuck = actions.length === 0 && unread.length === 0 && !this.#isWaiting
    const blocked = new Set(this.#blockages.map(({ item }) => item))
    for (const { item, side, name, holder } of this.#blockages) {
      const held = holder[side]!
      const mayBeBusy = this.#hasDeferred || this.#busy.has(holder) || this.#isAsked(holder, side)
      if (mayBeBusy || this.#rules.isHeld(holder) || isUnread(holder)) this.#wait(item)
      else if (this.#isLeaving(holder, side)) {
        this.#wait(item)
        if (!holder.base || !(isStuck || blocked.has(holder))) continue
        let head = `${this.#rules.interimPrefix}${holder.key}`
        if (held.name.startsWith(head) && this.#hasInterimName(holder, side)) continue
        // Another device may have copied this name.
        while (this.#tree.child(held.parent, side, interimName(head, held.name))) head += '-'
        const to = { parent: held.parent, name: interimName(head, held.name) }
        this.#act({ type: 'move', item: holder, side, to })
      } else if (held.name !== name) {
        const reason = `this file system can't distinguish its name from "${held.name}"`
        obstacles.push({ item, reason })
      } else if (side === this.#conflictSide) {
        this.#wait(item)
        this.#renameForConflict('move', holder, side)
      } else
        obstacles.push({
          item,
          reason: 'an item in the drive that is not synced already has this name',
        })
    }
  }

  /** Checks whether the item will be moved or removed on this side. */
  #isLeaving(item: SyncItem, side: Side): boolean {
    if (this.#isExcluded(item, 'remote') && (side === 'local' || !item.local)) return false
    if (item.local && item.remote) return !isSamePlace(item[side]!, this.#targetOf(item))
    return item.base !== undefined && ['removed', 'undecided'].includes(this.#fate(item, side))
  }

  #correct(type: Exclude<Correction['type'], 'join'>, item: SyncItem): void {
    this.#plan.corrections.push({ type, item })
  }

  #act(action: SyncAction): void {
    if (this.#defers(action)) return
    if (hasClass(action)) {
      const key = classOf(action)
      this.#classes.set(key, (this.#classes.get(key) ?? 0) + 1)
    }
    this.#plan.actions.push(action)
    this.#busy.add(action.item)
    this.#count(action)
  }

  #count(action: SyncAction): void {
    this.#plan.pending.items++
    if (!isTransfer(action)) return
    this.#plan.pending.sizeBytes += action.item[otherSide(action.side)]!.sizeBytes
  }

  /**
   * Defers an action to a later plan if its action class has reached `CLASS_FILES_MAX`.
   *
   * @returns whether the action was deferred
   */
  #defers(action: SyncAction): boolean {
    const { item } = action
    if (!hasClass(action) || (this.#classes.get(classOf(action)) ?? 0) < CLASS_FILES_MAX)
      return false
    if (item.key >= this.#tree.nextKey - NEWEST_ITEMS || this.#isIgnoreFile(item)) return false
    if (this.#rules.isRunning?.(item)) return false
    this.#hasDeferred = true
    this.#count(action)
    return true
  }

  /**
   * Checks whether the item is `.dpsignore`. Its changes are never deferred, because the caller
   * must apply them before any upload.
   */
  #isIgnoreFile(item: SyncItem): boolean {
    const { root } = this.#tree
    return SIDES.some((side) => this.#tree.child(root, side, IGNORE_FILE) === item)
  }

  #wait({ base, local, remote }: SyncItem): void {
    this.#plan.pending.items++
    if (!base) this.#plan.pending.sizeBytes += (local ?? remote)!.sizeBytes
  }
}

/**
 * Checks whether an action changes only the content or attributes of one file. Such an action can
 * be deferred, because no other action in its plan depends on it.
 */
function hasClass(action: SyncAction): boolean {
  return !action.item.folder && (isTransfer(action) || action.type === 'attributes')
}

/**
 * Returns the key of an action's class; see {@link CLASS_FILES_MAX}. Sizes are similar if they have
 * the same number of decimal digits.
 */
function classOf({ type, item, side }: SyncAction): string {
  return `${type} ${side} ${Math.floor(Math.log10(item[otherSide(side)]!.sizeBytes))}`
}

function isRemoval({ type }: SyncAction): boolean {
  return type === 'remove' || type === 'evict'
}

/**
 * Checks whether a local file must be hashed before it can be planned. A new file does not need a
 * hash before its upload.
 */
function isUnread({ base, local, remote }: SyncItem): boolean {
  return local !== undefined && local.content === undefined && (base ?? remote) !== undefined
}

/**
 * Checks whether a local file has become empty but kept its modification time, as can happen after
 * a crash. A program that truncates a file updates the time.
 */
function isZeroed({ local, base }: SyncItem): boolean {
  const isEmptied = local!.kind === 'file' && local!.sizeBytes === 0 && base!.sizeBytes > 0
  return isEmptied && local!.mtimeMs === base!.mtimeMs
}
