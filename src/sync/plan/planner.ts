/**
 * Decides what makes the two sides of a pair equal. Pure.
 *
 * A plan has only actions that are possible now and don't depend on each other. The caller carries them out and plans
 * again, until nothing is left.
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
 * A plan changes the contents or attributes of this many files in each class. The others wait for a later plan. A class
 * has one type of action, one side and similar sizes, so that a small change never waits for many large ones.
 */
const CLASS_FILES_MAX = 10_000
/** So many of the newest items are never left to a later plan: somebody may have just saved them. */
const NEWEST_ITEMS = 100

export interface PlanRules {
  /** The sides that may be changed. */
  writable: Readonly<Record<Side, boolean>>
  /** True: what is removed on one side stays on the other. In a one-way pair, so does what is replaced. */
  keepsRemoved: boolean
  /** After a set-back of the cluster: remote versions up to this one can be compared with those from before. */
  sharedIndex?: number | undefined
  /** Whether the file at the source of a one-way pair is known to begin with all bytes of its copy. */
  hasOnlyGrown(item: SyncItem): boolean
  /** For the names of conflict copies. */
  label(): { device: string; day: string }
  /** The beginning of this pair's interim names. */
  interimPrefix: string
  /** Whether the path is ignored or not selected. The folders above it are not. */
  isExcluded(path: string, isFolder: boolean): boolean
  /** Whether a file with this name may vanish with its folder. */
  isLitter(name: string): boolean
  /** Whether an ignored entry with this name may go to the trash with its folder. @default none may */
  isSidecar?(name: string, isFolder?: boolean): boolean
  /** True if a local disk may have dropped out. The removal of an empty folder from the drive then counts as a loss. */
  mayLackDisk?: boolean
  /** Why the local file system can't have this name. */
  nameProblem(name: string): string | undefined
  /** Whether the item must be left alone for now, because it is being written or has just failed. */
  isHeld(item: SyncItem): boolean
  /** Whether the item belongs to a question. It keeps its place and name on both sides, and so do removed folders around it. */
  isAsked?(item: SyncItem): boolean
  /**
   * Whether the cluster has refused to move or remove the item, because that would change a read-only folder. The item
   * then comes back at its old local place, and what is at the new place is synced as a copy.
   */
  isImmovable?(item: SyncItem): boolean
  /** Whether the action of an earlier plan is still running. It is then never left to a later plan. */
  isRunning?(item: SyncItem): boolean
  /** False while an item that is missing on this side may still turn up at another place. */
  isSurelyGone(item: SyncItem, side: Side): boolean
}

export interface SyncPlan {
  /** If there are any, apply them and plan again: the rest of this plan is void. */
  corrections: Correction[]
  /** Local files that must be read before anything can be decided about them. */
  unread: SyncItem[]
  /** Not all that are possible, if very many files have changed. `losses` and `pending` count all. */
  actions: SyncAction[]
  /** The files that are to be removed or replaced on each side, also those that must wait. See also `mayLackDisk`. */
  losses: Record<Side, SyncItem[]>
  /** Items that can't be synced until somebody changes something. */
  obstacles: { item: SyncItem; reason: string }[]
  /** Items that have an action or wait for one, and the bytes that they may have to transfer. */
  pending: { items: number; sizeBytes: number }
  /** The number of files whose change or removal would have to reach a side that may not be changed. */
  diverged: number
}

/** Compares base, local and remote (a three-way merge), and returns the next actions. It doesn't change the tree. */
export function planSync(tree: SyncTree, rules: PlanRules): SyncPlan {
  return new Planner(tree, rules).plan()
}

/**
 * What becomes of an item that was removed on one side. `kept`: it or something below it has changed, and a change wins.
 * `pinned`: a local folder has nothing left but ignored files. `asked`: it or something below it belongs to a question.
 */
type Fate = 'removed' | 'kept' | 'asked' | 'pinned' | 'undecided'

/** A removed folder has the first of these that one of its children has. */
const FATES_OF_FOLDERS: readonly Fate[] = ['kept', 'asked', 'undecided', 'pinned']

/** An item wants a name that another one has. */
interface Blockage {
  item: SyncItem
  side: Side
  name: string
  holder: SyncItem
}

class Planner {
  readonly #tree: SyncTree
  readonly #rules: PlanRules
  /** The side on which conflict copies are made. */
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
  /** The names that the actions of this plan take, by folder. */
  readonly #claimed: Record<Side, Map<SyncItem, Set<string>>> = {
    local: new Map(),
    remote: new Map(),
  }
  readonly #blockages: Blockage[] = []
  /** Items that have an action in this plan. */
  readonly #busy = new Set<SyncItem>()
  /** The number of files with an action, by class. See {@link CLASS_FILES_MAX}. */
  readonly #classes = new Map<string, number>()
  /** True if an action is left to a later plan. */
  #hasDeferred = false
  /** True if something will be decided later without any action. */
  #isWaiting = false
  /** True if an item waits for a scan, a read or another attempt. */
  #mayGoOn = false
  /** Local items that may be excluded, and need a decision even if they are settled. It grows meanwhile. */
  readonly #leftBehind = new Set<SyncItem>()
  /** For each local folder, the skipped names as the file system compares them. */
  readonly #skipped = new Map<SyncItem, Set<string>>()

  constructor(tree: SyncTree, rules: PlanRules) {
    this.#tree = tree
    this.#rules = rules
    this.#conflictSide = rules.writable.local ? 'local' : 'remote'
  }

  plan(): SyncPlan {
    const plan = this.#plan
    // Of names that collide on the disk, the item with the lowest id is the oldest, and gets the name.
    const items = [...this.#tree.unsettled].sort((a, b) => a.id - b.id)
    for (const item of items) this.#findJoin(item)
    if (plan.corrections.length > 0) return plan
    for (const item of this.#tree.unselected) this.#leftBehind.add(item)
    for (const item of items) this.#decide(item)
    for (const item of this.#leftBehind) if (!this.#tree.unsettled.has(item)) this.#decide(item)
    // A split replaces the items that other corrections name.
    const split = plan.corrections.find(({ type }) => type === 'split')
    if (split) plan.corrections = [split]
    this.#unblock()
    // A removed file may live on in a content that has not travelled yet.
    if (this.#hasDeferred)
      plan.actions = plan.actions.filter(
        (each) => !isRemoval(each) || this.#isIgnoreFile(each.item),
      )
    // Everything that still waits then waits for an obstacle.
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
    const reason = 'the drive has lost it, and this pair never uploads: put this copy there'
    if (this.#rules.writable.remote) this.#act({ type: 'repair', item, side: 'remote' })
    else this.#plan.obstacles.push({ item, reason })
  }

  #create(item: SyncItem, side: Side): void {
    if (!this.#rules.writable[side]) return
    if (side === 'remote' && this.#isExcluded(item, 'local')) {
      const reason = 'its folder is not selected, so it is never uploaded: move it, or ignore it'
      // An upload-only pair keeps all local files, and its selection only says which of them travel.
      if (!item.folder && this.#rules.writable.local) this.#plan.obstacles.push({ item, reason })
      return
    }
    if (this.#defers({ type: 'create', item, side })) return
    if (this.#claim(item, side, item[otherSide(side)]!)) this.#act({ type: 'create', item, side })
  }

  /** The item was synced, and is now only on `side`. */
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
      const reason = `it was removed in the drive, and stays here because "${pin}" in it is not synced: move or delete that`
      this.#plan.obstacles.push({ item, reason })
    } else {
      if (this.#isLoss(item, side)) this.#plan.losses[side].push(item)
      const goesWithParent =
        side === 'remote' && parent.base && !parent.local && this.#fate(parent, side) === 'removed'
      if (!goesWithParent) this.#act({ type: 'remove', item, side })
    }
  }

  /** Whether a removal counts by itself. A folder with synced entries counts through them. */
  #isLoss(item: SyncItem, side: Side): boolean {
    if (!item.folder) return true
    if (side === 'local' || !this.#rules.mayLackDisk) return false
    return !this.#tree.children(item, side).some(({ base }) => base)
  }

  /** Whether the item belongs to a question, or is a removed folder around or beside such items. */
  #isAsked(item: SyncItem, side: Side): boolean {
    if (this.#rules.isAsked === undefined) return false
    if (this.#rules.isAsked(item)) return true
    if (!item.folder || !item.base || item[otherSide(side)]) return false
    const fate = this.#fate(item, side)
    return fate === 'asked' || (fate !== 'kept' && this.#isAsked(item[side]!.parent, side))
  }

  /** For an item that has a base, and is only on `side`. */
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

  /** The name of an entry of a local folder that is not synced, and must not be removed with it. */
  #pinOf({ folder }: SyncItem): string | undefined {
    const skipped = [...(folder?.skipped ?? [])]
    return skipped.find(([name, reason]) => reason !== '' || !this.#rules.isSidecar?.(name))?.[0]
  }

  /** What a child means for its folder, which was removed on the other side. */
  #fateInRemoved(child: SyncItem, side: Side): Fate {
    const { parent, name } = child[side]!
    if (side === 'remote' && this.#isExcluded(child, side) && !child.local) {
      if (this.#rules.isSidecar?.(name, child.folder !== undefined)) return 'removed'
      return !child.folder && this.#rules.isLitter(name) ? 'removed' : 'kept'
    }
    if (child.local && child.remote)
      return this.#targetOf(child).parent === parent ? 'kept' : 'undecided'
    return child.base ? this.#fate(child, side) : 'kept'
  }

  /** The item is on both sides. */
  #decideShared(item: SyncItem): void {
    const agreed = agreedEntry(item)
    if (agreed && !(item.base && isSameEntry(agreed, item.base))) this.#correct('agree', item)
    // The older remote file became a conflict copy before a crash. The newer one must not follow it.
    else if (item.formerVersion !== undefined && !isSamePlace(item.local!, item.remote!))
      this.#correct('split', item)
    else if (SIDES.some((side) => this.#move(item, side))) this.#noteReplacement(item)
    else if (!item.folder) this.#decideContent(item)
  }

  /** A file that is replaced after its move is a loss already, so that a question holds back both. */
  #noteReplacement(item: SyncItem): void {
    const { writable, keepsRemoved } = this.#rules
    if (!item.base || keepsRemoved || isSameContent(item.local!, item.remote!)) return
    const side = SIDES.find((each) => writable[each] && isSameContent(item[each]!, item.base!))
    if (side) this.#plan.losses[side].push(item)
  }

  /** @returns whether the item needs nothing else in this plan */
  #move(item: SyncItem, side: Side): boolean {
    const to = this.#targetOf(item)
    if (isSamePlace(item[side]!, to)) return false
    if (side === 'remote' && this.#closesCycle(item)) {
      if (!this.#hasInterimName(item, side)) this.#correct('yield', item)
      // The cluster has no other place that could win.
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

  /** Whether the place is in a folder that is never uploaded, or is taken by a remote item that is never synced. */
  #isOutOfReach({ parent, name }: ItemPlace): boolean {
    if (!this.#tree.has(parent, 'remote')) return this.#isExcluded(parent, 'local')
    const holder = this.#tree.child(parent, 'remote', name)
    return holder !== undefined && !holder.local && this.#isExcluded(holder, 'remote')
  }

  /** Where an item belongs. If both sides have moved it, the cluster's move wins. */
  #targetOf(item: SyncItem): ItemPlace {
    if (!item.local || !item.remote) return (item.local ?? item.remote)!
    const remote = this.#placeOf(item, 'remote')
    return item.base && isSamePlace(remote, item.base) ? this.#placeOf(item, 'local') : remote
  }

  /** An interim name is no move. */
  #placeOf(item: SyncItem, side: Side): ItemPlace {
    return this.#hasInterimName(item, side) ? item.base! : item[side]!
  }

  /** False if the base has an interim name too. Two pairs would otherwise undo each other's names for ever. */
  #hasInterimName(item: SyncItem, side: Side): boolean {
    const { base } = item
    return base !== undefined && this.#isInterim(item[side]!.name) && !isInterimName(base.name)
  }

  #isInterim(name: string): boolean {
    return name.startsWith(this.#rules.interimPrefix)
  }

  /** Whether the local move of a folder, together with moves in the cluster, would put it inside itself. */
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
    // The base goes first. With it, a crash after the rename would look like a move by the user.
    else this.#correct('forget', item)
  }

  /** In a merge: whether the local file is known to descend from the remote one. */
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
    // An edit can't be told from a new file with the name of a removed one, as a camera makes them.
    const mayBeNew = this.#rules.keepsRemoved && !this.#rules.writable[otherSide(side)]
    if (mayBeNew || (side === 'remote' && isZeroed(item))) {
      this.#correct(isSamePlace(item.local!, item.remote!) ? 'forget' : 'split', item)
      return
    }
    this.#plan.losses[side].push(item)
    this.#act({ type: 'update', item, side })
  }

  /** For a file without a base whose two sides differ. It is replaced only if its bytes stay in a file. */
  #keepBoth(item: SyncItem): void {
    const side =
      this.#rules.writable.remote && this.#isRemoteOlder(item) ? 'remote' : this.#conflictSide
    if (this.#hasConflictCopy(item, side) || this.#rules.hasOnlyGrown(item))
      this.#act({ type: 'update', item, side })
    else this.#renameForConflict('conflict', item, side)
  }

  /** Whether a copy from an earlier conflict has the bytes that a new copy would have. */
  #hasConflictCopy(item: SyncItem, replaced: Side): boolean {
    const entry = item[replaced]!
    const original = originalName(entry.name)
    // In a two-way pair, only a copy that has reached the cluster counts.
    const side = this.#rules.writable.remote ? 'remote' : 'local'
    for (const other of this.#tree.conflicts) {
      const copy = other[side]
      if (other === item || copy?.parent !== entry.parent || !isSameContent(copy, entry)) continue
      // A synced copy that has changed on one side may be about to lose these bytes.
      if (other.base && this.#tree.unsettled.has(other)) continue
      if (this.#tree.lost.has(other)) continue
      if (isConflictName(copy.name) && originalName(copy.name) === original) return true
    }
    return false
  }

  #renameForConflict(type: 'move' | 'conflict', item: SyncItem, side: Side): void {
    const { parent } = item[side]!
    const own = this.#placeOf(item, side).name
    // Without its dot, the new name is no interim name.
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

  /** The remote item is ignored or not selected. A local copy goes away once it has nothing new. */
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
    if (isClean) {
      if (this.#rules.writable.local) this.#dropLocalCopy(item)
    } else if (folder) {
      const reason =
        'it has moved to a place that is not synced, and stays here because of the files in it'
      const hasMoved = !isSamePlace(local, remote!) || !this.#isExcluded(item, 'local')
      if (hasMoved && this.#hasUnsynced(item)) this.#plan.obstacles.push({ item, reason })
    } else if (base && isSameContent(remote!, base)) this.#update(item, 'remote')
    else {
      const reason =
        'it is not selected, and stays here because it differs from the file in the drive'
      this.#plan.obstacles.push({ item, reason })
    }
  }

  /** If somebody has moved it out of the synced folders in the cluster, that is a removal like others. */
  #dropLocalCopy(item: SyncItem): void {
    if (item.folder || this.#isExcluded(item, 'local'))
      this.#act({ type: 'evict', item, side: 'local' })
    else if (item.base && !this.#rules.keepsRemoved) {
      this.#plan.losses.local.push(item)
      this.#act({ type: 'remove', item, side: 'local' })
    } else {
      // The user wants to keep it. What has moved becomes new at its old place.
      let moved = item
      while (this.#isExcluded(moved.local!.parent, 'remote')) moved = moved.local!.parent
      this.#correct('split', moved)
    }
  }

  /** Whether a local folder has something in it that is never uploaded. */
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

  /** Reserves a name for the item. Otherwise notes why it can't have the name now. */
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
    if (this.#isSkipped(place)) return 'something that is not synced has its name here'
    const problem = this.#rules.nameProblem(place.name)
    return problem && `this system forbids the name: ${problem}`
  }

  #take(side: Side, { parent, name }: ItemPlace): boolean {
    const key = side === 'local' ? this.#tree.localKey(name) : name
    const names = this.#claimed[side].get(parent) ?? new Set()
    this.#claimed[side].set(parent, names)
    return !names.has(key) && Boolean(names.add(key))
  }

  /** Frees the names that items wait for, where waiting alone wouldn't. */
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
        const reason = `this file system doesn't tell its name from "${held.name}"`
        obstacles.push({ item, reason })
      } else if (side === this.#conflictSide) {
        this.#wait(item)
        this.#renameForConflict('move', holder, side)
      } else
        obstacles.push({ item, reason: 'something that is not synced has its name in the cluster' })
    }
  }

  /** Whether the item will be moved or removed on this side. */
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

  /** Leaves the action to a later plan if its class is full. @returns whether it has */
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

  /** The caller must see each change of the patterns, because it comes before all uploads. */
  #isIgnoreFile(item: SyncItem): boolean {
    const { root } = this.#tree
    return SIDES.some((side) => this.#tree.child(root, side, IGNORE_FILE) === item)
  }

  #wait({ base, local, remote }: SyncItem): void {
    this.#plan.pending.items++
    if (!base) this.#plan.pending.sizeBytes += (local ?? remote)!.sizeBytes
  }
}

/** Whether the action changes only the content or the attributes of one file. No other action needs it in its plan. */
function hasClass(action: SyncAction): boolean {
  return !action.item.folder && (isTransfer(action) || action.type === 'attributes')
}

/** See {@link CLASS_FILES_MAX}. Sizes are similar if they have the same number of digits. */
function classOf({ type, item, side }: SyncAction): string {
  return `${type} ${side} ${Math.floor(Math.log10(item[otherSide(side)]!.sizeBytes))}`
}

function isRemoval({ type }: SyncAction): boolean {
  return type === 'remove' || type === 'evict'
}

/** A new local file needs no hash before its upload. */
function isUnread({ base, local, remote }: SyncItem): boolean {
  return local !== undefined && local.content === undefined && (base ?? remote) !== undefined
}

/** Whether a local file has lost all bytes but kept its time, as after a crash. A program that empties it sets the time. */
function isZeroed({ local, base }: SyncItem): boolean {
  const isEmptied = local!.kind === 'file' && local!.sizeBytes === 0 && base!.sizeBytes > 0
  return isEmptied && local!.mtimeMs === base!.mtimeMs
}
