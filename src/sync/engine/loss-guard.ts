/**
 * Decides which removals and replacements ("losses") must wait for the user's confirmation. This
 * protects against an `rm -r` in the wrong folder, ransomware, and a disk that has dropped out of a
 * pool. See docs/internals/clients.md#how-sync-asks.
 *
 * The engine plans twice. The guard reviews the losses of the first plan and marks those that need
 * confirmation, and the second plan leaves the marked files alone. All other changes therefore keep
 * syncing while a question is open.
 *
 * A review first discounts git housekeeping. It then counts the planned losses together with the
 * recent ones (see `mass-change.ts`). Only if that count is suspicious does it compare both
 * versions of the replaced files, to separate ordinary edits from destruction. Files that look
 * encrypted are counted over a much longer window, to catch slow ransomware. If a local disk may be
 * missing, every removal from the drive needs confirmation.
 *
 * Marks are saved with the tree, so neither time nor a restart dismisses a question. A mark is
 * cleared only by an answer, or when the loss is no longer planned. An approval covers exactly the
 * change that was shown, so a file that changes again is reviewed again.
 *
 * Decisions made in the web app apply to all computers. They cover only changes that fit the paths
 * and counts that the user saw, because the computer that asked may be compromised.
 */
import { type AbortOptions, type Clock, forEachConcurrently } from '../../base/index.js'
import {
  type AskedLoss,
  IGNORE_FILE,
  otherSide,
  SIDES,
  type Side,
  type SyncEntry,
  type SyncItem,
  type SyncPlan,
} from '../plan/index.js'
import type { PathFilter } from './filter.js'
import { GitRepository, removalsByRepository, weightOf } from './git.js'
import { type Harm, harmOf, isDestructive, looksEncrypted } from './harm.js'
import { isOutdated } from './local-folder.js'
import {
  type CountedLoss,
  isMassChange,
  MASS_FILES,
  MASS_FILES_MIN,
  type RecentLoss,
  stillRecent,
  WINDOW_MS,
} from './mass-change.js'
import type { SyncRemote } from './ports.js'
import { askedOn, changeOf, DecidedChanges, questionOf } from './question.js'
import type { MassChange, SyncAnswer } from './report.js'
import type { FileSamples } from './samples.js'
import type { PairState } from './state.js'

const READS_AT_ONCE = 8
const JUDGED_AT_ONCE = 256
const DECISIONS_MAX = 128
/** File extensions of compressed formats, whose content looks random without being encrypted. */
const COMPRESSED = /\.(gz|bz2|xz|zst|zip|7z)$/

export interface LossGuardComponents {
  state: PairState
  remote: Pick<SyncRemote, 'decisions'>
  clock: Pick<Clock, 'now'>
  newId(): string
  /**
   * Whether to ask about mass changes. If false, the guard only keeps git's changes in order and
   * asks about files that may be on a lost disk.
   */
  asks: boolean
}

/** The data and callbacks from the current sync pass that `LossGuard` needs to review a plan. */
export interface ReviewScope {
  samples: FileSamples
  filter: PathFilter
  answer: SyncAnswer | undefined
  options: AbortOptions
  /** Checks whether the planner is skipping the item until a later scan, read or retry. */
  isUndecided(item: SyncItem): boolean
  /** Returns the items that are missing on this side but may still be found by the next scans. */
  unsure(side: Side): SyncItem[]
  /** Called when an item has changed since the last scan. */
  onOutdated(item: SyncItem): void
}

export interface Review {
  /** Items that must be left unchanged on both sides. */
  held: Set<SyncItem>
  /**
   * Items for which the user wants to keep both sides, so their bases must be dropped. They are
   * also in `held`.
   */
  merged: SyncItem[]
}

/**
 * Cached analysis of a file's removal or replacement. It is valid as long as the file's local and
 * remote entries are unchanged.
 */
interface Findings extends Record<Side, SyncEntry | undefined> {
  harm?: Harm
  /** Whether the local file, or the file that has replaced it, looks like random data. */
  isNoise?: boolean
}

/**
 * Reviews the removals and replacements in each plan, and holds back those that need the user's
 * confirmation.
 */
export class LossGuard {
  readonly #components: LossGuardComponents
  readonly #decisions = new Map<string, DecidedChanges>()
  readonly #findings = new WeakMap<SyncItem, Findings>()
  /**
   * Cached harmless removals of each git repository, valid until something in the repository
   * changes.
   */
  readonly #housekeeping = new WeakMap<SyncItem, { stamp: string; items: ReadonlySet<SyncItem> }>()
  /**
   * Planned removals and replacements that will count towards a mass change once they are carried
   * out. They are stored here because a transfer may outlive its review.
   */
  readonly #counted = new WeakMap<SyncItem, RecentLoss>()

  constructor(components: LossGuardComponents) {
    this.#components = components
  }

  /**
   * The pending confirmation request for a mass change, if any. If both sides have one, the second
   * appears after the first is answered.
   */
  get question(): MassChange | undefined {
    const { tree, facts } = this.#components.state
    for (const side of SIDES) {
      const question = questionOf(tree, side, facts.asking ?? '')
      if (question === undefined) continue
      const synced = this.#recent(side).length
      return { ...question, synced, ...(this.#mayLackDisk(side) && { hasDiskChanged: true }) }
    }
    return undefined
  }

  /**
   * Determines which items of a plan must be held back, and applies the user's answers.
   * @param plan a complete plan, with nothing held back yet
   * @throws if the cluster is unreachable
   */
  async review(plan: SyncPlan, scope: ReviewScope): Promise<Review> {
    const { state, clock } = this.#components
    const { tree, facts } = state
    const review: Review = { held: new Set(), merged: [] }
    facts.recentLosses = stillRecent(facts.recentLosses, clock.now())
    for (const side of SIDES) {
      for (const item of plan.losses[side]) this.#counted.delete(item)
      const losses = await this.#withoutHousekeeping(plan.losses[side], side, scope, review)
      const kept = new Set(losses)
      for (const [item, loss] of tree.asked) {
        const mayStay = kept.has(item) || review.held.has(item) || scope.isUndecided(item)
        if (!this.#asksOn(loss.side) || (loss.side === side ? !mayStay : kept.has(item)))
          tree.setAsked(item, undefined)
      }
      if (this.#asksOn(side)) await this.#reviewSide(losses, side, scope, review)
    }
    for (const [item, { isAllowed }] of tree.asked) if (!isAllowed) review.held.add(item)
    return review
  }

  /**
   * Checks whether the `unread` files, which are still being hashed, could turn a plan's removals
   * and replacements into a mass change.
   */
  mayAsk(plan: SyncPlan, unread: readonly SyncItem[]): boolean {
    return SIDES.some((side) => {
      const losses = plan.losses[side].filter((item) => this.#counted.has(item))
      const unknown = unread.map(({ key }) => ({ key, weight: 1, editedAtMs: undefined }))
      const known = losses.map((item) => this.#countOf(item, side))
      return this.#components.asks && this.#isMass([...known, ...unknown], side)
    })
  }

  /**
   * Records a removal or replacement that sync has carried out, so that it counts towards a mass
   * change.
   */
  noteLoss(item: SyncItem): void {
    const { state, clock } = this.#components
    const loss = this.#counted.get(item)
    if (loss === undefined) return
    loss[2] = clock.now()
    state.facts.recentLosses.push(loss)
  }

  /**
   * Checks whether removals on this side may be caused by a local disk that has dropped out. See
   * `LayoutWatch`.
   */
  #mayLackDisk(side: Side): boolean {
    return side === 'remote' && this.#components.state.facts.layout?.isSuspect === true
  }

  #asksOn(side: Side): boolean {
    return this.#components.asks || this.#mayLackDisk(side)
  }

  async #withoutHousekeeping(losses: SyncItem[], side: Side, scope: ReviewScope, { held }: Review) {
    const { tree } = this.#components.state
    const harmless = new Set<SyncItem>()
    for (const [folder, removals] of removalsByRepository(tree, losses, side)) {
      const stamp = `${side} ${folder.version} ${removals.size} ${tree.unsettled.size}`
      const known = this.#housekeeping.get(folder)
      const repository = new GitRepository({ tree, ...scope }, folder, otherSide(side))
      const items =
        known?.stamp === stamp
          ? known.items
          : await repository.housekeeping(removals).catch((error) => {
              if (!isOutdated(error)) throw error
              scope.onOutdated(folder)
              return 'early' as const
            })
      if (items !== 'early') this.#housekeeping.set(folder, { stamp, items })
      for (const item of removals.keys()) {
        if (items === 'early') held.add(item)
        else if (items.has(item) && !this.#mayLackDisk(side)) harmless.add(item)
      }
    }
    return losses.filter((item) => !harmless.has(item) && !held.has(item))
  }

  async #reviewSide(losses: SyncItem[], side: Side, scope: ReviewScope, review: Review) {
    const { tree } = this.#components.state
    const before = askedOn(tree, side)
    const unmarked = () =>
      losses.filter((item) => tree.asked.get(item)?.change !== changeOf(item, side))
    if (side === 'remote') await this.#findNoise(unmarked(), scope)
    const isSuspect =
      before.length > 0 ||
      (this.#mayLackDisk(side) && losses.some((item) => !item.local)) ||
      losses.some((item) => tree.asked.has(item)) ||
      this.#isMass(
        losses.map((item) => this.#countOf(item, side, 'lost')),
        side,
      ) ||
      this.#isSlowEncryption(losses, side)
    if (isSuspect) await this.#fetchDecisions(scope.options)
    this.#allowDecided(unmarked(), side)
    if (isSuspect) {
      const outdated = await this.#judge(unmarked(), side, scope)
      // Hold everything until the outdated files are rescanned, because the count would be too low
      // without them.
      const waiting = outdated.length > 0 && before.length === 0 ? unmarked() : outdated
      for (const item of waiting) review.held.add(item)
      this.#ask(
        unmarked().filter((item) => !review.held.has(item)),
        side,
      )
      this.#applyAnswers(side, scope, review)
    }
    for (const item of this.#tooEarly(unmarked(), side, scope)) review.held.add(item)
    for (const item of losses) {
      const { harm, isNoise = false } = this.#findingsOf(item)
      if (tree.asked.has(item) || harm === 'edited') continue
      const { key, editedAtMs } = this.#countOf(item, side)
      this.#counted.set(item, [
        side,
        key,
        0,
        changeOf(item, side) === '',
        editedAtMs ?? null,
        isNoise,
      ])
    }
  }

  /**
   * Returns the removals and replacements that must wait briefly, because together with files that
   * are not yet confirmed missing they could be a mass change.
   */
  #tooEarly(losses: SyncItem[], side: Side, scope: ReviewScope): SyncItem[] {
    const { tree } = this.#components.state
    const unsure = scope
      .unsure(otherSide(side))
      .filter((item) => item.base && item[side] && !item.folder && !tree.asked.has(item))
    if (unsure.length === 0) return []
    const counts = [...losses, ...unsure].map((item) => this.#countOf(item, side))
    const patterns = tree.child(tree.root, side, IGNORE_FILE)
    return this.#isMass(counts, side) ? losses.filter((item) => item !== patterns) : []
  }

  /**
   * Marks the removals and replacements that need the user's confirmation, either opening a new
   * question or extending the open one.
   */
  #ask(losses: readonly SyncItem[], side: Side): void {
    const { state, newId } = this.#components
    const { tree, facts } = state
    const harmTo = (item: SyncItem) => this.#findingsOf(item).harm ?? 'lost'
    const isMass = (items: SyncItem[]) =>
      this.#isMass(
        items.map((item) => this.#countOf(item, side, harmTo(item))),
        side,
      )
    // New patterns must be applied before any upload, so `.dpsignore` is held back only if it was
    // destroyed.
    const patterns = side === 'local' ? tree.child(tree.root, side, IGNORE_FILE) : undefined
    const isHarmless = (item: SyncItem) =>
      harmTo(item) === 'edited' || (item === patterns && !isDestructive(harmTo(item)))
    for (const item of losses.filter(isHarmless)) tree.setAsked(item, undefined)
    const counted = losses.filter((item) => !isHarmless(item))
    const destroyed = counted.filter((item) => isDestructive(harmTo(item)))
    const saved = counted.filter((item) => !isDestructive(harmTo(item)))
    const open = askedOn(tree, side).map(([, loss]) => loss)
    const isEncrypted = (item: SyncItem) =>
      item.local ? harmTo(item) === 'encrypted' : this.#findingsOf(item).isNoise
    const asksDestroyed =
      open.length > 0 ||
      isMass(destroyed) ||
      (destroyed.some(isEncrypted) && this.#isSlowEncryption(losses, side))
    // The user's own edits keep syncing while a question is open, unless they are a mass change
    // themselves.
    const asksSaved = open.some(({ isSaved }) => isSaved) || isMass(asksDestroyed ? saved : counted)
    // If ransomware is suspected, only files whose content proves that they are edits keep syncing.
    const asksOpaque =
      open.some(({ change }) => change !== '') ||
      destroyed.some((item) => item.local && item.remote)
    const asked = counted.filter((item) => {
      if (this.#mayLackDisk(side) && !item.local) return true
      if (!this.#components.asks) return false
      if (asksSaved || tree.asked.has(item)) return true
      return (
        asksDestroyed && (harmTo(item) === 'opaque' ? asksOpaque : harmTo(item) !== 'rewritten')
      )
    })
    if (asked.length > 0 && SIDES.every((each) => askedOn(tree, each).length === 0))
      facts.asking = newId()
    for (const item of asked) {
      const isSaved = asksSaved && !isDestructive(harmTo(item))
      const loss = { side, change: changeOf(item, side), isSaved, isAllowed: false }
      tree.setAsked(item, isEncrypted(item) ? { ...loss, isEncrypted: true } : loss)
    }
  }

  /**
   * Applies the answers to this pair's own question, and the decisions that were made for other
   * computers.
   */
  #applyAnswers(side: Side, scope: ReviewScope, { merged }: Review): void {
    const { tree, facts } = this.#components.state
    const { answer } = scope
    const own = [...this.#decisions.values()].filter(({ id }) => id.startsWith(`${facts.asking}.`))
    const id = answer || own.length > 0 ? questionOf(tree, side, facts.asking ?? '')?.id : undefined
    let choice: DecidedChanges['choice'] | undefined
    if (answer?.choice === 'apply' && answer.question === id) choice = 'apply'
    if (answer?.choice === 'merge' && answer.cause === 'mass-change') choice = 'merge'
    const others = [...this.#decisions.values()].filter(
      (decision) => side === 'local' && (decision.choice === 'apply' || decision.side === side),
    )
    const decisions = [...new Set([...own, ...others])]
    let isAnswered = false
    for (const [item, loss] of askedOn(tree, side)) {
      const decided = choice ?? decisions.find((each) => this.#covers(each, item, loss, id))?.choice
      if (decided === 'merge') merged.push(item)
      else if (decided === 'apply') tree.setAsked(item, { ...loss, isAllowed: true })
      isAnswered ||= decided !== undefined
    }
    if (!isAnswered) return
    this.#forgetRecent(side)
    // The answer does not cover files that were removed while the question was open, even if their
    // removal is not confirmed yet.
    for (const item of tree.unsettled) {
      const isMissing = item.base && !item.folder && item[side] && !item[otherSide(side)]
      if (isMissing && !tree.asked.has(item) && scope.isUndecided(item))
        tree.setAsked(item, { side, change: '', isSaved: false, isAllowed: false })
    }
  }

  /**
   * Allows the incoming changes from the drive that the user has already approved for all
   * computers.
   */
  #allowDecided(losses: readonly SyncItem[], side: Side): void {
    const { tree } = this.#components.state
    const decisions = [...this.#decisions.values()].filter(({ choice }) => choice === 'apply')
    if (side !== 'local' || decisions.length === 0) return
    let isAny = false
    for (const item of losses) {
      const loss = { side, change: changeOf(item, side), isSaved: false, isAllowed: true }
      if (!decisions.some((each) => this.#covers(each, item, loss))) continue
      tree.setAsked(item, loss)
      isAny = true
    }
    // Some of these changes may have been synced and counted before this pair learned of the
    // decision.
    if (isAny) this.#forgetRecent(side)
  }

  /**
   * Checks whether the user's decision covers a removal or replacement. For an approval, the change
   * is also counted against the totals that the user saw.
   *
   * @param question id of the open question that includes this change. A decision with the same id
   *   needs no matching fingerprint
   */
  #covers(decision: DecidedChanges, item: SyncItem, loss: AskedLoss, question?: string): boolean {
    const { tree, facts } = this.#components.state
    if (decision.id !== question && !decision.hasFingerprint(item, loss)) return false
    // A merge loses nothing, and must be repeatable if this review is interrupted.
    if (decision.choice === 'merge') return decision.fitsShownCounts(tree, item, loss, [])
    const used = facts.decided?.find(([id]) => id === decision.id)
    const counts = used?.[1] ?? []
    if (!decision.fitsShownCounts(tree, item, loss, counts)) return false
    if (!used)
      facts.decided = [...(facts.decided ?? []).slice(-DECISIONS_MAX), [decision.id, counts]]
    return true
  }

  async #fetchDecisions(options: AbortOptions): Promise<void> {
    const decisions = this.#decisions
    for (const each of await this.#components.remote.decisions([...decisions.keys()], options))
      if (!decisions.has(each.id)) decisions.set(each.id, new DecidedChanges(each))
    for (const id of [...decisions.keys()].slice(0, -DECISIONS_MAX)) decisions.delete(id)
  }

  /**
   * Classifies replaced files by comparing both versions, and stops once enough destroyed files
   * have been found.
   * @returns the files that have changed and must be rescanned
   */
  async #judge(losses: readonly SyncItem[], side: Side, { samples, onOutdated }: ReviewScope) {
    const outdated: SyncItem[] = []
    const replaced = losses.filter(
      (item) => changeOf(item, side) !== '' && !this.#findingsOf(item).harm,
    )
    let destroyed = 0
    const judge = async (item: SyncItem) => {
      const before = await samples.of(item, side)
      const after = await samples.of(item, otherSide(side))
      const isWhole =
        before?.length === item[side]!.sizeBytes &&
        after?.length === item[otherSide(side)]!.sizeBytes
      const harm = before && after ? harmOf(before, after, isWhole) : 'lost'
      if (isDestructive(harm)) destroyed++
      this.#findingsOf(item).harm = harm
    }
    for (let at = 0; at < replaced.length && destroyed <= MASS_FILES; at += JUDGED_AT_ONCE) {
      await forEachConcurrently(READS_AT_ONCE, replaced.slice(at, at + JUDGED_AT_ONCE), (item) =>
        judge(item).catch((error) => {
          if (!isOutdated(error)) throw error
          onOutdated(item)
          outdated.push(item)
        }),
      )
    }
    return outdated
  }

  #findingsOf(item: SyncItem): Findings {
    const { local, remote } = item
    const known = this.#findings.get(item)
    if (known && known.local === local && known.remote === remote) return known
    const findings = { local, remote }
    this.#findings.set(item, findings)
    return findings
  }

  /**
   * Records which local files now look like random data, either under their own name or as a newer
   * file with a different extension.
   */
  async #findNoise(losses: readonly SyncItem[], { samples }: ReviewScope): Promise<void> {
    const { tree } = this.#components.state
    // With so few files, the plain count decides.
    if (tree.files <= MASS_FILES_MIN) return
    const stemOf = (name: string) => name.slice(0, `${name}.`.indexOf('.', 1))
    const newest = new Map<SyncItem, Map<string, SyncItem>>()
    const successorOf = ({ key, remote }: SyncItem) => {
      const { parent, name } = remote!
      if (!newest.has(parent)) {
        const files = tree.children(parent, 'local').sort((a, b) => a.key - b.key)
        newest.set(parent, new Map(files.map((each) => [stemOf(each.local!.name), each])))
      }
      const found = newest.get(parent)!.get(stemOf(name))
      return found && found.key > key && !COMPRESSED.test(found.local!.name) ? found : undefined
    }
    // Beyond this many losses the count decides anyway, so the sample only shows the user what has
    // happened.
    for (const item of losses.slice(0, MASS_FILES)) {
      const findings = this.#findingsOf(item)
      if (findings.isNoise !== undefined) continue
      const file = item.local ? item : successorOf(item)
      const bytes = await (file && samples.of(file, 'local', 4096))?.catch((error) => {
        if (!isOutdated(error)) throw error
      })
      findings.isNoise = !!bytes && looksEncrypted(bytes)
    }
  }

  #isSlowEncryption(losses: readonly SyncItem[], side: Side): boolean {
    const { tree, facts } = this.#components.state
    const timeless = (key: number) => ({ key, weight: 1, editedAtMs: undefined })
    const planned = losses.filter((item) => this.#findingsOf(item).isNoise)
    const recent = facts.recentLosses
      .filter((loss) => loss[0] === side && loss[5])
      .map(([, key, atMs]): RecentLoss => [side, key, atMs, false])
    // A file that was encrypted under a new name must not count twice for the total.
    const missing = [...tree.unsettled].filter((item) => item.base && !item.folder && !item.local)
    return isMassChange(
      planned.map(({ key }) => timeless(key)),
      { recent, files: tree.files - missing.length },
    )
  }

  /**
   * Describes how a removal or replacement counts towards a mass change. A modification time that
   * did not advance or lies in the future is ignored, because ransomware resets timestamps.
   */
  #countOf(item: SyncItem, side: Side, harm = this.#findingsOf(item).harm): CountedLoss {
    const { state, clock } = this.#components
    const mtimeMs = item[otherSide(side)]?.mtimeMs ?? 0
    const isDated =
      !(harm && isDestructive(harm)) &&
      changeOf(item, side) !== '' &&
      mtimeMs > item[side]!.mtimeMs &&
      mtimeMs < clock.now() + WINDOW_MS
    const weight = weightOf(state.tree, item, side)
    return { key: item.key, weight, editedAtMs: isDated ? mtimeMs : undefined }
  }

  #isMass(planned: readonly CountedLoss[], side: Side): boolean {
    const { files } = this.#components.state.tree
    return isMassChange(planned, { recent: this.#recent(side), files })
  }

  #recent(side: Side): RecentLoss[] {
    const { state, clock } = this.#components
    return state.facts.recentLosses.filter(
      ([each, , atMs]) => each === side && Math.abs(clock.now() - atMs) < WINDOW_MS,
    )
  }

  #forgetRecent(side: Side): void {
    const { facts } = this.#components.state
    facts.recentLosses = facts.recentLosses.filter(([each]) => each !== side)
  }
}
