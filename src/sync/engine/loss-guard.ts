/**
 * Decides which removals and replacements wait for a person. See docs/decisions/0153-a-question-holds-only-its-changes.md.
 *
 * A loss that is asked about has a mark in the tree, which is saved. Only an answer or the end of the loss takes it away.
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
import { type Harm, harmOf, isDestructive, isNoise } from './harm.js'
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
/** Compressed files look random too. */
const COMPRESSED = /\.(gz|bz2|xz|zst|zip|7z)$/

export interface LossGuardComponents {
  state: PairState
  remote: Pick<SyncRemote, 'decisions'>
  clock: Pick<Clock, 'now'>
  newId(): string
  /** False: it only keeps the order of git's changes, and asks about files that may be on a lost disk. */
  asks: boolean
}

/** What a review needs from its pass. */
export interface ReviewScope {
  samples: FileSamples
  filter: PathFilter
  answer: SyncAnswer | undefined
  options: AbortOptions
  /** Whether a plan leaves the item out until a later scan, read or attempt. */
  isUndecided(item: SyncItem): boolean
  /** The items that are missing on this side, and that the next scans may find again. */
  unsure(side: Side): SyncItem[]
  /** The item is no longer as the last scan has found it. */
  onOutdated(item: SyncItem): void
}

export interface Review {
  /** They must stay as they are on both sides. */
  held: Set<SyncItem>
  /** The person wants to keep both sides of these, so they must lose their bases. They are held too. */
  merged: SyncItem[]
}

/** What is known about the loss of a file while it has these two entries. */
interface Findings extends Record<Side, SyncEntry | undefined> {
  harm?: Harm
  /** Whether the local file, or the one that has taken its place, looks random. */
  isNoise?: boolean
}

export class LossGuard {
  readonly #components: LossGuardComponents
  readonly #decisions = new Map<string, DecidedChanges>()
  readonly #findings = new WeakMap<SyncItem, Findings>()
  /** For each repository, until something changes in it. */
  readonly #housekeeping = new WeakMap<SyncItem, { stamp: string; items: ReadonlySet<SyncItem> }>()
  /** The losses that count once they are carried out. A transfer may outlast its review. */
  readonly #counted = new WeakMap<SyncItem, RecentLoss>()

  constructor(components: LossGuardComponents) {
    this.#components = components
  }

  /** If both sides have one, that of the other side comes when this one is answered. */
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

  /** @param plan one that holds nothing back @throws if the cluster can't be reached */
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

  /** Whether these files, which are still being hashed, may turn the losses of a plan into a mass change. */
  mayAsk(plan: SyncPlan, unread: readonly SyncItem[]): boolean {
    return SIDES.some((side) => {
      const losses = plan.losses[side].filter((item) => this.#counted.has(item))
      const unknown = unread.map(({ key }) => ({ key, weight: 1, editedAtMs: undefined }))
      const known = losses.map((item) => this.#countOf(item, side))
      return this.#components.asks && this.#isMass([...known, ...unknown], side)
    })
  }

  /** Counts a loss that sync has carried out. */
  noteLoss(item: SyncItem): void {
    const { state, clock } = this.#components
    const loss = this.#counted.get(item)
    if (loss === undefined) return
    loss[2] = clock.now()
    state.facts.recentLosses.push(loss)
  }

  /** Whether removals on this side may come from a local disk that has dropped out. See `LayoutWatch`. */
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
      // Without them, the count would be too low.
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

  /** The losses that wait a moment, because removals that aren't certain yet may make them part of a mass change. */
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

  /** Marks the losses that begin a question, or belong to the open one. */
  #ask(losses: readonly SyncItem[], side: Side): void {
    const { state, newId } = this.#components
    const { tree, facts } = state
    const harmTo = (item: SyncItem) => this.#findingsOf(item).harm ?? 'lost'
    const isMass = (items: SyncItem[]) =>
      this.#isMass(
        items.map((item) => this.#countOf(item, side, harmTo(item))),
        side,
      )
    // New patterns come before all uploads, so they can't wait unless they are destroyed.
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
    // A person's saves go on beside a question, unless they are a mass change themselves.
    const asksSaved = open.some(({ isSaved }) => isSaved) || isMass(asksDestroyed ? saved : counted)
    // Beside ransomware, only those go on whose bytes prove it.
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

  /** Carries out the answers to this pair's own question, and the decisions of others to merge. */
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
    // What was removed while the pair asked is not in the answer, even if the removal isn't certain yet.
    for (const item of tree.unsettled) {
      const isMissing = item.base && !item.folder && item[side] && !item[otherSide(side)]
      if (isMissing && !tree.asked.has(item) && scope.isUndecided(item))
        tree.setAsked(item, { side, change: '', isSaved: false, isAllowed: false })
    }
  }

  /** Lets changes from the drive pass that a person has allowed for all computers. */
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
    // The first ones may have passed before this pair knew of the decision.
    if (isAny) this.#forgetRecent(side)
  }

  /** @param question the id of the open question with this loss. A decision with that id needs no fingerprint of it */
  #covers(decision: DecidedChanges, item: SyncItem, loss: AskedLoss, question?: string): boolean {
    const { tree, facts } = this.#components.state
    if (decision.id !== question && !decision.names(item, loss)) return false
    // A merge loses nothing, and must be possible again if this review is cut short.
    if (decision.choice === 'merge') return decision.shows(tree, item, loss, [])
    const used = facts.decided?.find(([id]) => id === decision.id)
    const counts = used?.[1] ?? []
    if (!decision.shows(tree, item, loss, counts)) return false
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

  /** Reads both sides of replaced files, until enough of them are destroyed. @returns those that need another scan */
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

  /** Notes which local files look random now, in their places or as newer files with other extensions. */
  async #findNoise(losses: readonly SyncItem[], { samples }: ReviewScope): Promise<void> {
    const { tree } = this.#components.state
    // Otherwise the plain count decides.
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
    // Among more, the count decides too, and these only show the person what has happened.
    for (const item of losses.slice(0, MASS_FILES)) {
      const findings = this.#findingsOf(item)
      if (findings.isNoise !== undefined) continue
      const file = item.local ? item : successorOf(item)
      const bytes = await (file && samples.of(file, 'local', 4096))?.catch((error) => {
        if (!isOutdated(error)) throw error
      })
      findings.isNoise = !!bytes && isNoise(bytes)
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

  /** A time that didn't advance, or lies ahead, tells nothing: ransomware sets it back. */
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
