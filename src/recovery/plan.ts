/**
 * Decides how to get a drive back. All functions are pure.
 *
 * A plan first finds the history to continue from. It then restores the data of the files that this
 * history lists but can't read, and imports the files that it is missing from every other one. No
 * step deletes a file, except `discard`: a history that is given up keeps its newer files until they
 * have been imported.
 */
import {
  areRelated,
  isLaterPosition,
  type OtherMember,
  planTakeover,
  titlesOf,
} from '../metadata/index.js'
import {
  type FileCounts,
  HERE,
  type HistoryFacts,
  type OwnFacts,
  type RecoveryFacts,
  type SourceFacts,
} from './facts.js'
import type {
  Advice,
  Base,
  RecoveryChoices,
  RecoveryLoss,
  RecoveryPlan,
  RecoveryStep,
} from './plan-types.js'

type WithHistory = SourceFacts & { history: HistoryFacts }
type WithOwn = RecoveryFacts & { own: OwnFacts }

const ELSEWHERE = 'elsewhere'
/** Problems that the plan itself deals with. */
const PLANNED = [
  ...['no-leader', 'electing', 'removed', 'taken-over', 'diverged', 'histories-conflict'],
  ...[
    'catch-up-refused',
    'newer-files',
    'comparing-histories',
    'disk-missing',
    'disk-not-restored',
  ],
]

/** Returns the plan for the given facts. */
export function planRecovery(found: RecoveryFacts, choices: RecoveryChoices = {}): RecoveryPlan {
  const plan = emptyPlan()
  const { own } = found
  const facts = { ...found, sources: withoutClones(plan, found) }
  if (own === undefined || own.isEmpty) planReplacement(plan, facts, choices)
  else planRepair(plan, { ...facts, own }, choices)
  if (plan.options.length > 0) return { ...plan, steps: [], losses: [], base: undefined }
  if (plan.isBlocked) return plan
  planCopies(plan, facts, choices)
  // The steps may resolve the other problems.
  if (plan.base === undefined && !hasStep(plan, 'restore-files')) {
    for (const problem of facts.problems)
      if (!PLANNED.includes(problem.code)) plan.advice.push({ type: 'problem', problem })
  }
  return plan
}

/** Returns the plan that rebuilds the drive from the vault among the sources, and nothing else. */
export function planRebuild(facts: RecoveryFacts, choices: RecoveryChoices): RecoveryPlan {
  const plan = emptyPlan()
  const { own, sources } = facts
  const vault = sources.find(({ kind }) => kind === 'vault')!
  if (own?.isEmpty === false && own.standing !== 'removed')
    block(plan, { type: 'rebuild-on-new-node' })
  else rebuildFromVault(plan, vault, facts, choices)
  return plan
}

function emptyPlan(): RecoveryPlan {
  return {
    ...{ first: [], base: undefined, losses: [], steps: [], options: [], advice: [] },
    ...{ isBlocked: false, clones: [], absent: [] },
  }
}

/** Returns the source whose log is the most advanced. A recovered cluster is ahead of its predecessor. */
export function latestOf(sources: readonly SourceFacts[]): WithHistory | undefined {
  return sources.filter(hasHistory).reduce<WithHistory | undefined>((best, each) => {
    if (best === undefined) return each
    const generations = each.history.lineage.length - best.history.lineage.length
    const isLater = isLaterPosition(each.history.last, best.history.last)
    return generations > 0 || (generations === 0 && isLater) ? each : best
  }, undefined)
}

/**
 * Turns all but one copy of each protected disk into sources that are only read. The one that
 * remains is in use, or else the newest.
 */
function withoutClones(plan: RecoveryPlan, { sources, disks }: RecoveryFacts): SourceFacts[] {
  return sources.map((source) => {
    const { kind, peerId, location } = source
    if (kind !== 'protected-disk' || peerId === undefined) return source
    const inUse = disks.find((disk) => disk.peerId === peerId && !disk.failure)
    const original =
      inUse?.path ?? latestOf(sources.filter((each) => each.peerId === peerId))?.location
    if (original === undefined || original === location) return source
    plan.clones.push({ location, original })
    return { ...source, peerId: undefined, machine: undefined }
  })
}

/** Plans for a machine that has no usable drive of its own. */
function planReplacement(
  plan: RecoveryPlan,
  facts: RecoveryFacts,
  choices: RecoveryChoices,
): undefined {
  const { sources, failure, dataDir } = facts
  const isListed = ({ location }: SourceFacts) => facts.disks.some(({ path }) => path === location)
  const candidates = sources
    .filter(hasHistory)
    .filter(
      (each) =>
        each.kind !== 'data-directory' &&
        plan.clones.every(({ location }) => location !== each.location) &&
        (failure === undefined || isListed(each)),
    )
  for (const { kind, location } of sources.filter(hasHistory))
    if (kind === 'data-directory') plan.first.push({ type: 'start-on', dataDir: location })
  if (failure !== undefined && candidates.length === 0) {
    plan.first.push({ type: 'restore-copy' })
    return block(plan, { type: 'move-aside', dataDir })
  }
  // The host has left the drive that its running disks still have.
  if (candidates.length === 0 && facts.disks.some(({ hasDrive }) => hasDrive))
    return restoreFromDisks(plan, foldersInUse(facts), undefined, sources)
  if (candidates.length === 0) {
    if (sources.some(hasHistory)) plan.base = { type: 'empty' }
    else if (sources.length > 0 || facts.own === undefined || facts.disks.length > 0)
      return block(plan, { type: 'pass-sources' })
    // The backup may be older than the drive's first file.
    if (choices.isRestored && facts.own !== undefined) markRestored(plan)
    return
  }
  const base = chooseSource(plan, candidates, choices)
  if (base?.kind === 'protected-disk') {
    const disks = sources.filter(({ machine, failure }) => machine === base.machine && !failure)
    restoreFromDisks(plan, locationsOf(disks), base, sources)
  } else if (base !== undefined) {
    rebuildFromVault(plan, base, facts, choices)
    if (!plan.isBlocked) takeOverVault(plan, choices)
  }
}

/**
 * Returns the source that is missing no file of the others. If there is none, the histories have
 * diverged, and a person has to choose one that no other contains.
 */
function chooseSource(
  plan: RecoveryPlan,
  candidates: readonly WithHistory[],
  { continueFrom }: RecoveryChoices,
): WithHistory | undefined {
  const chosen = candidates.find(({ location }) => location === continueFrom)
  if (chosen !== undefined) return chosen
  const missingFrom = (source: WithHistory) =>
    candidates.filter(
      (other) => other !== source && other.history.newerThan[source.location]?.count !== 0,
    )
  const complete = candidates.filter((source) => missingFrom(source).length === 0)
  // Disks have more than a vault, such as passwords and the trash.
  const best = latestOf(complete.filter(({ kind }) => kind !== 'vault')) ?? complete[0]
  if (best !== undefined) return best
  const isOutdated = (source: WithHistory) =>
    missingFrom(source).some((other) => !missingFrom(other).includes(source))
  const offered = candidates.filter((source) => !isOutdated(source))
  // Purges can make each source look older than another.
  plan.options = (offered.length > 0 ? offered : candidates).map((source) => ({
    value: source.location,
    base: { type: 'source', source },
    others: missingFrom(source).map((other) => ({ type: 'source', source: other })),
  }))
  return undefined
}

function rebuildFromVault(
  plan: RecoveryPlan,
  source: SourceFacts,
  facts: RecoveryFacts,
  choices: RecoveryChoices,
): void {
  const step = { type: 'rebuild-from-vault' } as const
  if (!addIfFits(plan, step, source.downloadBytes ?? 0, facts, choices)) return
  plan.base = { type: 'source', source }
  plan.losses.push({ type: 'since-snapshot' })
}

function takeOverVault(plan: RecoveryPlan, { isRehearsal }: RecoveryChoices): void {
  if (isRehearsal) return
  plan.first.push({ type: 'rehearse' })
  plan.steps.push({ type: 'take-over-vault' })
  plan.advice.push({ type: 'invite-old-machines' })
}

function markRestored(plan: RecoveryPlan): void {
  plan.losses.push({ type: 'since-backup' })
  plan.steps.push({ type: 'mark-restored' })
}

/**
 * Adds the step that continues from this machine's disks.
 *
 * @param base the disk whose history is continued, if it could be read
 */
function restoreFromDisks(
  plan: RecoveryPlan,
  folders: string[],
  base: WithHistory | undefined,
  sources: readonly SourceFacts[],
): undefined {
  const present = sources.filter(({ location }) => folders.includes(location))
  const absent = (base?.members ?? [])
    .filter(
      ({ peerId }) => peerId !== base!.machine && present.every((each) => each.peerId !== peerId),
    )
    .map((member) => ({ ...member, isDisplaced: folders.includes(member.diskPath ?? '') }))
  plan.absent = absent
  const successor = absent.find(({ response }) => response?.kind === 'successor')
  if (successor !== undefined)
    return block(plan, { type: 'join-and-import', machine: successor.title, folders })
  const readOnly = present.find(({ isReadOnly }) => isReadOnly)?.location
  if (readOnly !== undefined)
    return block(plan, { type: 'mount-writable', folder: readOnly, all: folders })
  plan.base = { type: 'disks', source: base }
  const voters = absent.filter(({ isVoter }) => isVoter)
  const disks = absent.filter(({ machine }) => machine === base!.machine)
  if (disks.length > 0) {
    plan.first.push({ type: 'pass-disks', disks })
    plan.losses.push({ type: 'files-on-absent-disks' })
  }
  const machines = voters
    .filter(({ machine, response }) => machine !== base!.machine && response?.kind !== 'replica')
    .map(({ title }) => title)
  if (machines.length > 0) plan.first.push({ type: 'turn-on', machines })
  const withoutVoters = base === undefined || voters.length > 0
  plan.losses.push({ type: 'not-on-disks', withoutVoters })
  const from = base?.peerId
  plan.steps.push({ type: 'restore-from-disks', folders, withoutVoters, ...(from && { from }) })
}

/** Plans for a machine that has a drive. */
function planRepair(plan: RecoveryPlan, facts: WithOwn, choices: RecoveryChoices): undefined {
  const { own, disks, sources } = facts
  const ownDisks = sources.filter(({ machine, failure }) => machine === own.peerId && !failure)
  const isKnown = ({ peerId }: SourceFacts) =>
    [...disks, ...own.others].some((each) => each.peerId === peerId)
  const isInUse = ({ peerId }: SourceFacts) =>
    disks.some((disk) => disk.peerId === peerId && disk.failure === undefined)
  const moved = [
    ...ownDisks.filter((each) => isKnown(each) && !isInUse(each)),
    ...sources.filter(({ diskId }) => diskId && facts.absentDisks?.some(({ id }) => id === diskId)),
    // A read-only disk can't run, so its files are copied instead.
  ].filter(({ isReadOnly }) => !isReadOnly)
  const allFolders = [...new Set([...foldersInUse(facts), ...locationsOf(ownDisks)])]
  const fromDisks = (base = latestOf(ownDisks)): undefined => {
    // The disks of a running node can't be read, so its own list of members has to do.
    if (base === undefined) adviseReconnecting(plan, facts)
    plan.losses.push({ type: 'own-changes' })
    restoreFromDisks(plan, allFolders, base, sources)
  }

  // This node was restored to a time before these disks were added.
  const unknown = ownDisks
    .filter(hasHistory)
    .filter((each) => !isKnown(each) && areRelated(own.lineage, each.history.lineage))
  const later = latestOf(
    unknown.filter(
      (each) =>
        hasNewerFiles(each) || (choices.isRestored && isLaterPosition(each.history.last, own.last)),
    ),
  )
  if (
    later !== undefined &&
    own.others.every((each) => each.isSpare || each.machine === own.peerId)
  ) {
    const hasDiverged = (own.newerThan[later.location]?.count ?? 0) > 0
    const other = { type: 'source', source: later } as const
    const side = hasDiverged ? chooseSide(plan, other, choices) : ELSEWHERE
    if (side === undefined) return
    if (side === ELSEWHERE) return fromDisks(later)
  }

  for (const { location } of unknown.filter((each) => !hasNewerFiles(each)))
    plan.advice.push({ type: 'protect-again', folder: location })
  const isLeftOver = (each: WithHistory) =>
    ![undefined, own.peerId].includes(each.machine) &&
    own.others.every(({ peerId }) => peerId !== each.machine) &&
    areRelated(own.lineage, each.history.lineage) &&
    !hasNewerFiles(each) &&
    facts.unreadable !== undefined &&
    total(facts.unreadable.all) === 0
  for (const { location } of sources.filter(hasHistory).filter(isLeftOver))
    plan.advice.push({ type: 'empty-disk', folder: location })

  if (moved.length > 0) plan.steps.push({ type: 'attach-disks', folders: locationsOf(moved) })
  const others = own.others.map((member): OtherMember => {
    const { history } = moved.find(({ peerId }) => peerId === member.peerId) ?? {}
    return history === undefined
      ? member
      : { ...member, response: responseOf(history, own.lineage) }
  })
  const withMoved = { ...facts, own: { ...own, others } }
  planQuorum(plan, withMoved, choices, fromDisks)
  if (plan.isBlocked || plan.options.length > 0) return

  const keepsState = plan.base === undefined
  if (choices.isRestored && keepsState) markRestored(plan)
  const vault = sources.find(({ kind }) => kind === 'vault')
  if (own.readOnlyVault !== undefined && areRelated(own.lineage, vault?.history?.lineage ?? []))
    takeOverVault(plan, choices)
  const folders = missingDisks(facts).map(({ path }) => path)
  for (const folder of folders) plan.advice.push({ type: 'replace-disk', folder })
  if (folders.length > 0 && keepsState) plan.first.push({ type: 'mount-disks', folders })
  for (const { title, response, peerId, machine } of others) {
    if (peerId === machine && response.kind === 'diverged' && keepsState)
      plan.advice.push({ type: 'recover-there', machine: title, because: 'has-diverged' })
  }
}

/**
 * Adds the step, if any, that makes the drive writable on this machine again.
 *
 * @param fromDisks adds the step that continues from this machine's protected disks
 */
function planQuorum(
  plan: RecoveryPlan,
  facts: WithOwn,
  choices: RecoveryChoices,
  fromDisks: () => undefined,
): undefined {
  const { own } = facts
  const machines = otherMachines(own)
  const successors = own.others.filter(({ response }) => response.kind === 'successor')
  const disksHaveDrive = facts.disks.some(({ hasDrive }) => hasDrive)
  const { refusal, losses } = planTakeover(own)
  if (successors.some((each) => !machines.includes(each))) return fromDisks()
  if (refusal?.kind === 'unneeded' && successors.length === 0) return
  if (refusal?.kind === 'removed') {
    if (disksHaveDrive) return fromDisks()
    return block(plan, { type: 'join', machines: [], because: 'removed' }, { type: 'leave' })
  }
  const isSuccessor = ({ machine }: OtherMember) => successors.some((s) => s.machine === machine)
  const elsewhere =
    successors.length > 0 ? titlesOf(machines.filter(isSuccessor)).slice(0, 1) : titlesOf(machines)
  if (refusal?.kind === 'superseded')
    return block(plan, { type: 'join', machines: elsewhere, because: 'taken-over' })
  if (refusal?.kind === 'behind') {
    const [ahead] = titlesOf(
      machines.filter(
        ({ response }) => response.kind === 'replica' && isLaterPosition(response.last, own.last),
      ),
    )
    if (ahead === undefined) return fromDisks()
    return block(plan, { type: 'recover-there', machine: ahead, because: 'is-ahead' })
  }
  const isSuperseded = own.standing === 'superseded' || successors.length > 0
  if (!isSuperseded && own.standing === 'member') return takeOver(plan, facts, choices, losses)
  if (isSuperseded && successors.length === 0)
    plan.first.push({ type: 'turn-on', machines: elsewhere, because: 'has-taken-over' })
  const other: Base = { type: 'elsewhere', machines: elsewhere }
  const side = chooseSide(plan, other, choices)
  if (side === HERE) return takeOver(plan, facts, choices, losses)
  if (side === undefined) return
  if (isSuperseded) {
    const there = { type: 'recover-there-if-read-only', machines: elsewhere } as const
    return block(plan, there, { type: 'join', machines: elsewhere })
  }
  if (disksHaveDrive && machines.every(({ isSpare }) => isSpare)) return fromDisks()
  plan.base = other
  plan.losses.push({ type: 'own-changes' })
  plan.steps.push({ type: 'rejoin' })
}

/** Adds the step that continues from this node's own state. */
function takeOver(
  plan: RecoveryPlan,
  facts: WithOwn,
  { continueFrom }: RecoveryChoices,
  losses: readonly RecoveryLoss[],
): undefined {
  const { own } = facts
  const machines = otherMachines(own)
  adviseReconnecting(plan, facts)
  // A machine that does not know this one would stay writable.
  const [stranger] = titlesOf(
    machines.filter((each) => !each.isSpare && each.response.kind === 'stranger'),
  )
  if (stranger !== undefined && continueFrom !== HERE) {
    const join: Advice = { type: 'join', machines: [stranger], because: 'stranger' }
    return block(plan, join, { type: 'overrule', machine: stranger })
  }
  plan.base = { type: 'here' }
  plan.losses.push(...losses)
  const silent = own.others.filter(({ isVoter, response }) => isVoter && response.kind === 'silent')
  plan.steps.push({ type: 'take-over', without: silent.map(({ peerId }) => peerId).sort() })
  for (const { title } of machines.filter(({ isSpare }) => isSpare))
    plan.losses.push({ type: 'spare-returns', machine: title })
  const left = titlesOf(machines.filter(({ isSpare }) => !isSpare))
  if (left.length > 0) plan.advice.push({ type: 'invite-back', machines: left })
}

function adviseReconnecting(plan: RecoveryPlan, facts: WithOwn): void {
  const { own } = facts
  const folders = missingDisks(facts).map(({ path }) => path)
  if (folders.length > 0) plan.first.push({ type: 'mount-disks', folders })
  const machines = titlesOf(
    otherMachines(own).filter((each) => each.isVoter && each.response.kind === 'silent'),
  )
  if (machines.length > 0 && own.standing === 'member')
    plan.first.push({ type: 'turn-on', machines, because: 'resumes' })
}

/** Returns the side of a divergence that a person has chosen, or else asks for the choice. */
function chooseSide(plan: RecoveryPlan, other: Base, { continueFrom }: RecoveryChoices) {
  if (continueFrom === HERE) return HERE
  const location = other.type === 'source' ? other.source.location : ELSEWHERE
  if (continueFrom === ELSEWHERE || continueFrom === location) return ELSEWHERE
  plan.options = [
    { value: ELSEWHERE, base: other, others: [{ type: 'here' }] },
    { value: HERE, base: { type: 'here' }, others: [other] },
  ]
  return undefined
}

/** Adds the steps that copy whatever the continued history can't read or is missing. */
function planCopies(plan: RecoveryPlan, facts: RecoveryFacts, choices: RecoveryChoices): void {
  const { sources, kept, own, unreadable } = facts
  const joining = [
    ...foldersInUse(facts),
    ...plan.steps.flatMap((step) => ('folders' in step ? step.folders : [])),
  ]
  const isJoining = ({ location }: SourceFacts) => joining.includes(location)
  const isRebuilt = hasStep(plan, 'rebuild-from-vault')
  const others = sources.filter((each) => !isJoining(each) && !(isRebuilt && each.kind === 'vault'))
  // If the state is replaced, it is known only afterwards which files the drive is missing.
  const isReplaced = plan.base !== undefined && plan.base.type !== 'here'

  const restorable = isReplaced ? undefined : unreadable?.restorable
  // A disk that is taken back needs no copying.
  const suppliedByDisk = Math.max(0, ...sources.filter(isJoining).map((s) => total(s.supplies)))
  const mayRestore = isReplaced ? plan.base?.type !== 'empty' : total(restorable) > suppliedByDisk
  if (mayRestore && others.length > 0) {
    const step = { type: 'restore-files' as const, locations: locationsOf(others) }
    if (!addIfFits(plan, step, restorable?.sizeBytes ?? 0, facts, choices)) return
  }
  if (restorable !== undefined && total(unreadable!.all) > total(restorable)) {
    const { count, pastCount } = unreadable!.all
    const files = { count: count - restorable.count, pastCount: pastCount - restorable.pastCount }
    plan.losses.push({ type: 'files-in-no-source', files })
  }

  if (choices.discards) {
    if (kept.length === 0) return
    plan.losses.push({ type: 'kept-files' })
    plan.steps.push({ type: 'discard', examples: kept.flatMap(({ examples }) => examples) })
    return
  }
  const named = others.filter(({ failure }) => !failure)
  const hasNewer = named.some((each) => (isReplaced ? hasHistory(each) : hasNewerFiles(each)))
  const hasOwnNewer = isReplaced && !!own && !own.isEmpty
  const mayReturnNewer = sources.some(
    (each) =>
      isJoining(each) &&
      Object.values(each.history?.newerThan ?? {}).some(({ count }) => count > 0),
  )
  if (kept.length === 0 && !hasNewer && !hasOwnNewer && !mayReturnNewer) return
  // The disks of one machine list the same files, and the kept files are on this machine already.
  const isKnown = !isReplaced || plan.base?.type === 'empty'
  const sizes = named.map(({ history }) => history?.newerThan[HERE]?.sizeBytes ?? 0)
  const step = { type: 'import' as const, locations: hasNewer ? locationsOf(named) : [] }
  addIfFits(plan, step, isKnown ? Math.max(0, ...sizes) : 0, facts, choices)
}

/** Adds a step that copies files, or blocks the plan if they won't fit. Returns false in that case. */
function addIfFits(
  plan: RecoveryPlan,
  step: RecoveryStep,
  neededBytes: number,
  { freeBytes = Number.POSITIVE_INFINITY }: RecoveryFacts,
  { allowsPartial }: RecoveryChoices,
): boolean {
  // An earlier step may change the disks, and the plan is made again after it.
  const fits = neededBytes <= freeBytes || allowsPartial === true || hasStep(plan, 'attach-disks')
  if (fits) plan.steps.push(step)
  else block(plan, { type: 'add-space', step: step.type, neededBytes, freeBytes })
  return fits
}

/** Returns what the member on a disk would respond if it were running. */
export function responseOf(
  { lineage, last }: HistoryFacts,
  own: readonly string[],
): OtherMember['response'] {
  if (lineage.at(-1) === own.at(-1))
    return { kind: 'replica', last, isLeader: false, hasFailed: false, isLogCorrupt: false }
  return lineage.includes(own.at(-1)!)
    ? { kind: 'successor', hasLeader: false }
    : { kind: 'stranger' }
}

/** Returns the disks of this machine that are not in use, and can't be taken back from the sources. */
export function missingDisks(facts: RecoveryFacts): RecoveryFacts['disks'] {
  const { disks, absentDisks = [] } = facts
  const sources = facts.sources.filter(({ isReadOnly }) => !isReadOnly)
  const isFound = (peerId: string | undefined) =>
    peerId !== undefined && sources.some((each) => each.peerId === peerId && !each.failure)
  // A disk that is being converted is in both lists.
  const unprotected = absentDisks.filter(
    ({ id, path }) =>
      sources.every(({ diskId }) => diskId !== id) && disks.every((disk) => disk.path !== path),
  )
  return [
    ...disks.filter(({ failure, peerId }) => failure !== undefined && !isFound(peerId)),
    ...unprotected.map(({ path }) => {
      return { path, peerId: undefined, failure: 'it is missing', hasDrive: false }
    }),
  ]
}

/** Returns the members that are not on this machine. */
export function otherMachines({ others, peerId }: OwnFacts): OtherMember[] {
  return others.filter(({ machine }) => machine !== peerId)
}

function block(plan: RecoveryPlan, ...advice: Advice[]): undefined {
  plan.isBlocked = true
  plan.advice.push(...advice)
}

function hasStep({ steps }: RecoveryPlan, type: RecoveryStep['type']): boolean {
  return steps.some((step) => step.type === type)
}

function foldersInUse({ disks }: RecoveryFacts): string[] {
  return disks.filter(({ failure }) => failure === undefined).map(({ path }) => path)
}

function locationsOf(sources: readonly SourceFacts[]): string[] {
  return sources.map(({ location }) => location)
}

function hasHistory(source: SourceFacts): source is WithHistory {
  return source.history !== undefined
}

function hasNewerFiles({ history }: SourceFacts): boolean {
  return (history?.newerThan[HERE]?.count ?? 0) > 0
}

function total(files: FileCounts | undefined): number {
  return files === undefined ? 0 : files.count + files.pastCount
}
