/**
 * Decides how to get a drive back. All functions are pure.
 *
 * A plan first finds the history to continue from, and then imports the files that it is missing from
 * every other one. No step deletes a file, except `discard`: a history that is given up keeps its
 * newer files until they have been imported.
 */
import { humanBytes, plural, shellWord } from '../base/index.js'
import {
  areRelated,
  isLaterPosition,
  type NewerSummary,
  type OtherMember,
  planTakeover,
  titlesOf,
} from '../metadata/index.js'
import {
  HERE,
  type HistoryFacts,
  type OwnFacts,
  type RecoveryFacts,
  type SourceFacts,
} from './facts.js'

/** What a person has told `recover`. */
export interface RecoveryChoices {
  /** This machine was restored from a backup or an image. */
  isRestored?: boolean
  /** The history to continue from if two have diverged: `here`, `elsewhere`, or a location. */
  continueFrom?: string | undefined
  /** Gives up the kept newer files instead of importing them. */
  discards?: boolean
  /** Rebuilds from a vault without taking it over. */
  isRehearsal?: boolean
}

export type RecoveryStep =
  /** Takes back this machine's disks from the folders in which they are now mounted. */
  | { type: 'attach-disks'; folders: string[] }
  /** Replaces the data directory's state with that on its protected disks. */
  | { type: 'restore-from-disks'; folders: string[]; from?: string; withoutVoters: boolean }
  /** Continues from this node's state. `without` are the peer ids of the voters that are silent. */
  | { type: 'take-over'; without: string[] }
  /** Continues from the state of the other members. */
  | { type: 'rejoin' }
  | { type: 'rebuild-from-vault' }
  | { type: 'take-over-vault' }
  | { type: 'mark-restored' }
  /** Imports the kept files, and the newer files in these sources. */
  | { type: 'import'; locations: string[] }
  | { type: 'discard'; examples: string[] }

export interface RecoveryPlan {
  /** What would make a recovery unnecessary, or let it lose less. */
  first: string[]
  found: string[]
  /** The disks and machines that could not be inspected. */
  unseen: string[]
  /** The state that the drive continues from. Empty if it stays as it is. */
  continuesFrom: string
  losses: string[]
  steps: RecoveryStep[]
  /** The values of `continueFrom`, if a person has to choose one. There are no steps until then. */
  options: { value: string; description: string }[]
  /** What is left for a person to do. */
  advice: string[]
  /** True if the drive does not work on this machine, and the steps don't change that. */
  isBlocked: boolean
}

type WithHistory = SourceFacts & { history: HistoryFacts }

const ELSEWHERE = 'elsewhere'
const REVOCATIONS =
  'users, tokens, links and devices that were removed since then will work again, and so will old passwords'
const OWN_CHANGES =
  'any renames, removals and revocations that only this data directory has. Its newer files are kept'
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
  const plan: RecoveryPlan = {
    ...{ first: [], found: [], unseen: [], continuesFrom: '', losses: [] },
    ...{ steps: [], options: [], advice: [], isBlocked: false },
  }
  const { own } = found
  describe(plan, found)
  const facts = { ...found, sources: withoutClones(plan, found) }
  if (own === undefined || own.isEmpty) planReplacement(plan, facts, choices)
  else planRepair(plan, { ...facts, own }, choices)
  if (plan.options.length > 0) return { ...plan, steps: [], losses: [], continuesFrom: '' }
  if (plan.isBlocked) return plan
  planImport(plan, facts, choices)
  // The steps may resolve the other problems.
  if (plan.continuesFrom === '') {
    for (const { code, message, hint } of facts.problems)
      if (!PLANNED.includes(code)) plan.advice.push(hint === '' ? message : `${message}; ${hint}`)
  }
  return plan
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
 * Turns all but one copy of each protected disk into sources that are only imported from. The one
 * that remains is in use, or else the newest.
 */
function withoutClones(plan: RecoveryPlan, { sources, disks }: RecoveryFacts): SourceFacts[] {
  return sources.map((source) => {
    const { kind, peerId, location } = source
    if (kind !== 'protected-disk' || peerId === undefined) return source
    const inUse = disks.find((disk) => disk.peerId === peerId && !disk.failure)
    const kept = inUse?.path ?? latestOf(sources.filter((each) => each.peerId === peerId))?.location
    if (kept === undefined || kept === location) return source
    plan.found.push(`${location} is a copy of the disk ${kept}, and will not be used as a disk`)
    return { ...source, peerId: undefined, machine: undefined, isClone: true }
  })
}

function describe(plan: RecoveryPlan, facts: RecoveryFacts): void {
  const { own, failure, sources, disks, kept, dataDir, isRunning } = facts
  if (failure !== undefined) plan.found.push(`${dataDir} can't be used: ${failure}`)
  else if (own === undefined || own.isEmpty) plan.found.push('this machine has no drive')
  else {
    const asOf = own.state ? ` as of ${timeOf(own.state.changedAtMs)}` : ''
    plan.found.push(
      `this machine has the drive${asOf}, and its node is ${isRunning ? 'running' : 'stopped'}`,
    )
  }
  const machines = own?.others.filter(({ machine }) => machine !== own.peerId) ?? []
  for (const member of machines.filter(({ peerId, machine }) => peerId === machine))
    if (member.response.kind !== 'silent')
      plan.found.push(`${member.title} ${responseText(member)}`)
  const silent = titlesOf(machines.filter(({ response }) => response.kind === 'silent'))
  plan.unseen.push(...silent.map((title) => `${title} does not respond`))
  for (const { path, failure } of missingDisks(facts))
    plan.unseen.push(`the disk ${path}: ${failure}`)
  for (const { path, failure } of disks) {
    const isDescribed = sources.some(({ location }) => location === path)
    if (failure === undefined && !isDescribed) plan.found.push(`the disk ${path} is in use`)
  }
  for (const source of sources) {
    const { history, failure } = source
    const isListed = disks.some(({ path }) => path === source.location)
    if (failure !== undefined && !isListed) plan.unseen.push(`${titleOf(source)}: ${failure}`)
    if (failure !== undefined) continue
    if (history === undefined) {
      plan.found.push(`${titleOf(source)} has file data, but no file names`)
      continue
    }
    const isOther = own && !own.isEmpty && !areRelated(own.lineage, history.lineage)
    const newer = own && !own.isEmpty ? history.newerThan[HERE] : undefined
    plan.found.push(
      `${titleOf(source)} has ${isOther ? 'a different drive' : 'the drive'} as of ${timeOf(history.changedAtMs)}${newer?.count ? `, with ${filesText(newer)}` : ''}`,
    )
  }
  for (const { disk, failure, ...files } of kept) {
    const place = disk === '' ? 'this machine' : `the disk ${disk}`
    if (failure === undefined) plan.found.push(`${place} has kept ${filesText(files)}`)
    else plan.unseen.push(`a former list of files on ${place}: ${failure}`)
  }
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
        !each.isClone &&
        (failure === undefined || isListed(each)),
    )
  for (const { kind, location, history } of sources) {
    if (kind !== 'data-directory' || history === undefined) continue
    plan.first.push(
      `if ${location} is intact, run the node on it, which also keeps your users and settings: dps-node start --data-dir ${shellWord(location)}`,
    )
  }
  if (failure !== undefined && candidates.length === 0) {
    const aside = shellWord(`${dataDir}.broken`)
    plan.first.push(
      'if you have a recent copy of the damaged files or of the directory, restore it',
    )
    return block(
      plan,
      `move ${dataDir} to ${aside}, and pass that folder, your other disks and your vault to: dps-node recover ${aside}`,
      'if other machines still have the drive, start with an empty data directory instead, and invite this machine again',
    )
  }
  // The host has left the drive that its running disks still have.
  if (candidates.length === 0 && facts.disks.some(({ hasDrive }) => hasDrive)) {
    const inUse = facts.disks.filter((disk) => disk.failure === undefined)
    return restoreFromDisks(
      plan,
      inUse.map(({ path }) => path),
      undefined,
      sources,
    )
  }
  if (candidates.length === 0) {
    if (sources.some(hasHistory)) plan.continuesFrom = 'a new, empty drive'
    else if (sources.length > 0 || facts.own === undefined || facts.disks.length > 0) {
      block(
        plan,
        'mount your protected disks or your old system disk, and pass their folders, or the location of your vault: dps-node recover FOLDER',
        'if another machine still has the drive, run the command there',
      )
    }
    return
  }
  const [first] = candidates
  const other = candidates.find(
    ({ history }) => !areRelated(history.lineage, first!.history.lineage),
  )
  if (other !== undefined)
    plan.found.push(`${titleOf(first!)} and ${titleOf(other)} belong to different drives`)
  const base = chooseSource(plan, candidates, choices)
  if (base?.kind === 'protected-disk') {
    const disks = sources.filter(({ machine, failure }) => machine === base.machine && !failure)
    restoreFromDisks(
      plan,
      disks.map(({ location }) => location),
      base,
      sources,
    )
  } else if (base !== undefined) {
    plan.continuesFrom = `${titleOf(base)}, as of ${timeOf(base.history.changedAtMs)}`
    plan.losses.push(
      'changes after that time, and what a vault does not contain: the trash, passwords, tokens, links, devices and S3 keys. Users who were removed since then come back, without a password',
    )
    plan.steps.push({ type: 'rebuild-from-vault' })
    takeOverVault(plan, choices)
  }
}

/**
 * Returns the source that is missing no file of the others. If there is none, the histories have
 * diverged, and a person has to choose.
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
  plan.options = candidates.map((source) => ({
    value: source.location,
    description: `${titleOf(source)}; the files that only ${missingFrom(source).map(titleOf).join(' and ')} has are imported`,
  }))
  return undefined
}

function takeOverVault(plan: RecoveryPlan, { isRehearsal }: RecoveryChoices): void {
  if (isRehearsal) return
  plan.first.push('if the original drive is still running and this is only a test, add: --rehearse')
  plan.steps.push({ type: 'take-over-vault' })
  plan.advice.push(
    "an old machine that comes back can't know of this drive, and accepts changes until you invite it: dps-node cluster invite",
  )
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
  const readOnly = present.find(({ isReadOnly }) => isReadOnly)?.location
  if (readOnly !== undefined) {
    return block(
      plan,
      `the disk ${readOnly} is read-only. Mount it read-write, or copy its folder to a new disk and use that one, and run this command again`,
      `to only copy its files out, run: dps-node salvage ${folders.map(shellWord).join(' ')} --to OUT`,
    )
  }
  const absent = (base?.members ?? [])
    .filter(
      ({ peerId }) => peerId !== base!.machine && present.every((each) => each.peerId !== peerId),
    )
    .map((member) =>
      // Another disk may be mounted there now.
      folders.includes(member.diskPath ?? '')
        ? { ...member, title: `the disk that was previously at ${member.diskPath}` }
        : member,
    )
  const asOf = base ? `, as of ${timeOf(base.history.changedAtMs)}` : ''
  plan.continuesFrom = `the protected disks${asOf}`
  for (const { title, peerId, machine } of absent) {
    if (
      machine === base!.machine &&
      !plan.unseen.some((each) => title.startsWith(each.split(':')[0]!))
    )
      plan.unseen.push(`${title} was not given`)
    else if (machine === peerId) plan.unseen.push(`${title} can't be asked yet`)
  }
  const voters = absent.filter(({ isVoter }) => isVoter)
  const ofMachine = absent.filter(({ machine }) => machine === base!.machine)
  if (ofMachine.length > 0) {
    plan.first.push(
      `mount ${ofMachine.map(({ title }) => title).join(' and ')} too, and add its folder to the command`,
    )
    plan.losses.push("files that need the missing disks can't be read until those return")
  }
  const machines = voters.filter(({ machine }) => machine !== base!.machine)
  if (machines.length > 0)
    plan.first.push(`turn on ${machines.map(({ title }) => title).join(' and ')}`)
  const withoutVoters = base === undefined || voters.length > 0
  plan.losses.push(
    withoutVoters
      ? `changes that did not reach these disks, including revocations: ${REVOCATIONS}. If another disk or machine returns with newer files, they are kept for you to import`
      : 'nothing that these disks have acknowledged, unless they were restored from images',
  )
  const from = base?.peerId
  plan.steps.push({ type: 'restore-from-disks', folders, withoutVoters, ...(from && { from }) })
}

type WithOwn = RecoveryFacts & { own: OwnFacts }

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
  ]
  const inUse = disks.filter(({ failure }) => failure === undefined).map(({ path }) => path)
  const allFolders = [...new Set([...inUse, ...ownDisks.map(({ location }) => location)])]
  const fromDisks = (base = latestOf(ownDisks)): undefined => {
    // The disks of a running node can't be read, so its own list of members has to do.
    if (base === undefined) adviseReconnecting(plan, facts)
    plan.losses.push(OWN_CHANGES)
    restoreFromDisks(plan, allFolders, base, sources)
  }

  // This node was restored to a time before these disks were added.
  const unknown = ownDisks
    .filter(hasHistory)
    .filter((each) => !isKnown(each) && areRelated(own.lineage, each.history.lineage))
  const hasNewerFiles = ({ history }: WithHistory) => (history.newerThan[HERE]?.count ?? 0) > 0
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
    const side = hasDiverged ? chooseSide(plan, titleOf(later), choices, later.location) : ELSEWHERE
    if (side === undefined) return
    if (side === ELSEWHERE) return fromDisks(later)
  }

  for (const { location } of unknown.filter((each) => !hasNewerFiles(each))) {
    plan.advice.push(
      `the disk ${location} is not part of the drive, and has no newer files. To use it again, run: dps-node disk protect ${shellWord(location)}`,
    )
  }

  if (moved.length > 0)
    plan.steps.push({ type: 'attach-disks', folders: moved.map(({ location }) => location) })
  const others = own.others.map((member): OtherMember => {
    const { history } = moved.find(({ peerId }) => peerId === member.peerId) ?? {}
    return history === undefined
      ? member
      : { ...member, response: responseOf(history, own.lineage) }
  })
  const withMoved = { ...facts, own: { ...own, others } }
  planQuorum(plan, withMoved, choices, fromDisks)
  if (plan.isBlocked || plan.options.length > 0) return

  const replacesState = plan.steps.some(({ type }) => type !== 'attach-disks')
  if (choices.isRestored && !replacesState) {
    plan.losses.push(
      `if no other disk or machine is more recent, ${REVOCATIONS.replace('then', 'the backup')}`,
    )
    plan.steps.push({ type: 'mark-restored' })
  }
  const vault = sources.find(({ kind }) => kind === 'vault')
  if (own.readOnlyVault !== undefined && areRelated(own.lineage, vault?.history?.lineage ?? []))
    takeOverVault(plan, choices)
  const missing = missingDisks(facts)
  for (const { path } of missing) {
    plan.advice.push(
      `if the disk ${path} is permanently lost, mount an empty one there and run: dps-node disk add ${shellWord(path)}; or continue with fewer disks: dps-node disk retire ${shellWord(path)}`,
    )
  }
  if (missing.length > 0 && !replacesState) plan.first.push(mountAdvice(missing))
  for (const { title, response, peerId, machine } of others) {
    if (peerId === machine && response.kind === 'diverged' && !replacesState)
      plan.advice.push(
        `${title} has changes that the drive is missing; on ${title}, run: dps-node recover`,
      )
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
  const machines = own.others.filter(({ machine }) => machine !== own.peerId)
  const successors = own.others.filter(({ response }) => response.kind === 'successor')
  const disksHaveDrive = facts.disks.some(({ hasDrive }) => hasDrive)
  const { refusal, warnings } = planTakeover(own)
  if (successors.some((each) => !machines.includes(each))) return fromDisks()
  if (refusal?.kind === 'unneeded' && successors.length === 0) return
  if (refusal?.kind === 'removed') {
    if (disksHaveDrive) return fromDisks()
    const rejoin = joinAdvice('a machine that has the drive')
    return block(plan, `this machine was removed from the drive. ${rejoin}`, refusal.hint!)
  }
  const isSuccessor = ({ machine }: OtherMember) => successors.some((s) => s.machine === machine)
  const elsewhere =
    titlesOf(machines.filter(isSuccessor))[0] ?? (titlesOf(machines).join(' and ') || 'the disks')
  if (refusal?.kind === 'superseded')
    return block(plan, `${elsewhere} has taken over the drive. ${joinAdvice(elsewhere)}`)
  if (refusal?.kind === 'behind') {
    const [ahead] = titlesOf(
      machines.filter(
        ({ response }) => response.kind === 'replica' && isLaterPosition(response.last, own.last),
      ),
    )
    if (ahead === undefined) return fromDisks()
    return block(plan, `${ahead} has more recent changes, so run there: dps-node recover`)
  }
  const isSuperseded = own.standing === 'superseded' || successors.length > 0
  if (!isSuperseded && own.standing === 'member') return takeOver(plan, facts, choices, warnings)
  if (isSuperseded && successors.length === 0)
    plan.first.push(`turn on ${elsewhere}, which has taken over the drive`)
  const side = chooseSide(plan, elsewhere, choices)
  if (side === HERE) return takeOver(plan, facts, choices, warnings)
  if (side === undefined) return
  if (isSuperseded) {
    const writable = `if the drive is read-only on ${elsewhere}, run there: dps-node recover`
    return block(plan, writable, joinAdvice(elsewhere))
  }
  if (disksHaveDrive && machines.every(({ isSpare }) => isSpare)) return fromDisks()
  plan.continuesFrom = `the state on ${elsewhere}`
  plan.losses.push(OWN_CHANGES)
  plan.steps.push({ type: 'rejoin' })
}

/** Adds the step that continues from this node's own state. */
function takeOver(
  plan: RecoveryPlan,
  facts: WithOwn,
  { continueFrom }: RecoveryChoices,
  losses: readonly string[],
): undefined {
  const { own } = facts
  const machines = own.others.filter(({ machine }) => machine !== own.peerId)
  adviseReconnecting(plan, facts)
  // A machine that does not know this one would stay writable.
  const [stranger] = titlesOf(
    machines.filter((each) => !each.isSpare && each.response.kind === 'stranger'),
  )
  if (stranger !== undefined && continueFrom !== HERE) {
    return block(
      plan,
      `${stranger} is running, but does not know this machine. ${joinAdvice(stranger)}`,
      `to continue from this machine instead, stop ${stranger} and add: --continue-from here`,
    )
  }
  plan.continuesFrom = `this machine${own.state ? `, as of ${timeOf(own.state.changedAtMs)}` : ''}`
  plan.losses.push(...losses)
  const silent = own.others.filter(({ isVoter, response }) => isVoter && response.kind === 'silent')
  plan.steps.push({ type: 'take-over', without: silent.map(({ peerId }) => peerId).sort() })
  for (const { title } of machines.filter(({ isSpare }) => isSpare)) {
    plan.losses.push(
      `the spare ${title} remains a member and rejoins by itself, even if it was removed since then`,
    )
  }
  const left = titlesOf(machines.filter(({ isSpare }) => !isSpare))
  if (left.length === 0) return
  plan.advice.push(
    `to bring ${left.join(' and ')} back, create an invitation: dps-node cluster invite; if a machine was stolen, lock it out: dps-node node remove --lost NAME`,
  )
}

function adviseReconnecting(plan: RecoveryPlan, facts: WithOwn): void {
  const { own } = facts
  const machines = own.others.filter(({ machine }) => machine !== own.peerId)
  const missing = missingDisks(facts)
  if (missing.length > 0) plan.first.push(mountAdvice(missing))
  const off = titlesOf(machines.filter((each) => each.isVoter && each.response.kind === 'silent'))
  if (off.length > 0 && own.standing === 'member')
    plan.first.push(`turn on ${off.join(' and ')}, and the drive resumes by itself`)
}

function joinAdvice(machine: string): string {
  return `Files that only this machine has are kept when it joins. First run on ${machine}: dps-node cluster invite; then run here: dps-node cluster join TOKEN; then import those files: dps-node recover`
}

/** Returns the side of a divergence that a person has chosen, or else asks for the choice. */
function chooseSide(
  plan: RecoveryPlan,
  other: string,
  { continueFrom }: RecoveryChoices,
  location?: string,
) {
  if (continueFrom === HERE) return HERE
  if (continueFrom !== undefined && [ELSEWHERE, location].includes(continueFrom)) return ELSEWHERE
  plan.options = [
    {
      value: ELSEWHERE,
      description: `${other}; the files that only this machine has can be imported`,
    },
    { value: HERE, description: `this machine; the files that only ${other} has can be imported` },
  ]
  return undefined
}

/** Adds the step that imports, or discards, whatever the continued history is missing. */
function planImport(plan: RecoveryPlan, facts: RecoveryFacts, choices: RecoveryChoices): void {
  const { sources, kept, own, disks } = facts
  const taken = plan.steps.flatMap((step) => ('folders' in step ? step.folders : []))
  const isRebuilt = plan.steps.some(({ type }) => type === 'rebuild-from-vault')
  const isJoining = ({ location }: SourceFacts) =>
    taken.includes(location) || disks.some(({ path, failure }) => path === location && !failure)
  const others = sources.filter(
    (each) => !isJoining(each) && !each.failure && !(isRebuilt && each.kind === 'vault'),
  )
  // If the state is replaced, it is known only afterwards which files the drive is missing.
  const isReplaced =
    plan.continuesFrom !== '' && !plan.steps.some(({ type }) => type === 'take-over')
  const hasNewer = ({ history }: SourceFacts) =>
    history !== undefined && (isReplaced || (history.newerThan[HERE]?.count ?? 0) > 0)
  const locations = others.some(hasNewer) ? others.map(({ location }) => location) : []
  const hasOwnNewer = isReplaced && !!own && !own.isEmpty
  const mayReturnNewer = sources.some(
    (each) =>
      isJoining(each) &&
      Object.values(each.history?.newerThan ?? {}).some(({ count }) => count > 0),
  )
  if (choices.discards) {
    if (kept.length === 0) return
    plan.losses.push('the newer files that this machine has kept are deleted permanently')
    plan.steps.push({ type: 'discard', examples: kept.flatMap(({ examples }) => examples) })
  } else if (kept.length + locations.length > 0 || hasOwnNewer || mayReturnNewer) {
    plan.steps.push({ type: 'import', locations })
  }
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

function block(plan: RecoveryPlan, ...advice: string[]): undefined {
  plan.isBlocked = true
  plan.advice.push(...advice)
}

/** Returns the disks of this machine that are not in use, and not among the sources either. */
function missingDisks({ disks, absentDisks = [], sources }: RecoveryFacts): RecoveryFacts['disks'] {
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

function mountAdvice(missing: RecoveryFacts['disks']): string {
  const paths = missing.map(({ path }) => path).join(' and ')
  return `mount the ${missing.length === 1 ? 'disk' : 'disks'} holding ${paths}, and the node takes ${missing.length === 1 ? 'it' : 'them'} back by itself. If a disk is mounted somewhere else, add its folder to the command`
}

function hasHistory(source: SourceFacts): source is WithHistory {
  return source.history !== undefined
}

function titleOf({ kind, location }: SourceFacts): string {
  const what = { vault: 'the vault', 'data-directory': 'the data directory' }[kind as string]
  return `${what ?? 'the disk'} ${location}`
}

function responseText({ response }: OtherMember): string {
  return {
    replica: 'is online',
    silent: 'does not respond',
    diverged: 'has a different history',
    stranger: 'is running, but does not know this machine',
    successor: 'has taken over the drive',
  }[response.kind]
}

function filesText({ count, sizeBytes, examples }: NewerSummary): string {
  return `${plural(count, 'file')} (${humanBytes(sizeBytes)}) that the drive is missing, such as ${examples.join(', ')}`
}

function timeOf(timeMs: number): string {
  if (timeMs === 0) return 'an unknown time'
  return new Date(timeMs).toISOString().replace(/T(.*)\..*/, ' $1Z')
}
