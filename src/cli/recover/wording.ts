/** Turns the facts and the plan of a recovery into sentences. */
import { DpsError, shellWord } from '../../base/index.js'
import {
  areRelated,
  changeTimeText,
  type NewerSummary,
  type OtherMember,
  REVOCATIONS_TEXT,
  takeoverLossText,
  titlesOf,
} from '../../metadata/index.js'
import {
  type AbsentMember,
  type Advice,
  type Base,
  type FileCounts,
  HERE,
  missingDisks,
  otherMachines,
  type RecoveryFacts,
  type RecoveryLoss,
  type RecoveryPlan,
  type RecoveryStep,
  type SourceFacts,
} from '../../recovery/index.js'
import { count, humanBytes } from '../output/format.js'

/** A plan in words. It is also the `plan` event of `--json`. */
export interface WordedPlan extends Pick<RecoveryPlan, 'steps' | 'isBlocked'> {
  first: string[]
  found: string[]
  /** The disks and machines that could not be inspected. */
  unseen: string[]
  /** The places that were inspected. */
  inspected: string[]
  /** Empty if the drive stays as it is. */
  continuesFrom: string
  losses: string[]
  options: { value: string; description: string }[]
  advice: string[]
}

const RESPONSES: Record<OtherMember['response']['kind'], string> = {
  replica: 'is online',
  silent: 'does not respond',
  diverged: 'has a different history',
  stranger: 'is running, but does not know this machine',
  successor: 'has taken over the drive',
}

/** Returns the sentences for a plan and the facts that it was made from. */
export function wordPlan(plan: RecoveryPlan, facts: RecoveryFacts): WordedPlan {
  const { base, steps, isBlocked } = plan
  return {
    first: plan.first.flatMap(adviceText),
    found: [...foundText(plan, facts)],
    unseen: [...unseenText(plan, facts)],
    inspected: inspectedText(facts),
    continuesFrom: base === undefined ? '' : baseText(base) + asOfText(base, facts),
    losses: plan.losses.map(lossText),
    steps,
    options: plan.options.map(({ value, base, others }) => ({
      value,
      description: `${baseText(base)}; the files that only ${and(others.map(baseText))} has can be imported`,
    })),
    advice: plan.advice.flatMap(adviceText),
    isBlocked,
  }
}

/** Returns the error with which a command for scripts reports a blocked plan. */
export function blockedError({ advice }: RecoveryPlan): DpsError {
  const [first, ...others] = advice.flatMap(adviceText)
  const { type } = advice[0]!
  const code = type === 'add-space' ? 'RESOURCE_EXHAUSTED' : 'FAILED_PRECONDITION'
  // Commands belong in the hint, and only these kinds of advice begin with a plain reason.
  if (type === 'add-space' || type === 'rebuild-on-new-node')
    return new DpsError(code, first!, { hint: others.join('; ') })
  return new DpsError(code, 'nothing was changed', { hint: [first, ...others].join('; ') })
}

/** Says what a step will do. */
export function stepText(step: RecoveryStep): string {
  switch (step.type) {
    case 'attach-disks':
      return `take back ${step.folders.length === 1 ? 'the disk' : 'the disks'} at ${and(step.folders)}`
    case 'restore-from-disks':
      return `stop the node, and restore the drive and its settings from ${and(step.folders)}`
    case 'take-over':
      return 'continue on this machine, without the disks and machines that are missing'
    case 'rejoin':
      return 'rejoin the other machines'
    case 'rebuild-from-vault':
      return 'rebuild the drive from the vault, and download its files'
    case 'take-over-vault':
      return 'resume backups to the vault, after which the original drive can no longer write to it'
    case 'mark-restored':
      return 'mark the drive as restored, so that clients keep their newer files'
    case 'restore-files':
      return `restore any unreadable files in place, from ${and(step.locations)}`
    case 'import':
      return 'import any files that the drive is missing into a new folder, /recovered-DATE'
    case 'discard':
      return 'discard the newer files that this machine has kept'
  }
}

/** Counts current and past files, as in "3 files and 1 earlier version or deleted file". */
export function countsText(files: Pick<FileCounts, 'count' | 'pastCount'>): string {
  const { pastCount } = files
  const past = count(
    pastCount,
    'earlier version or deleted file',
    'earlier versions or deleted files',
  )
  if (pastCount === 0) return count(files.count, 'file')
  return files.count === 0 ? past : `${count(files.count, 'file')} and ${past}`
}

function* foundText(plan: RecoveryPlan, facts: RecoveryFacts): Generator<string> {
  const { own, failure, sources, disks, kept, dataDir, isRunning, unreadable } = facts
  if (failure !== undefined) yield `${dataDir} can't be used: ${failure}`
  else if (own === undefined || own.isEmpty) yield 'this machine has no drive'
  else {
    const asOf = own.state ? ` as of ${changeTimeText(own.state.changedAtMs)}` : ''
    yield `this machine has the drive${asOf}, and its node is ${isRunning ? 'running' : 'stopped'}`
  }
  if (unreadable !== undefined && !isNone(unreadable.all))
    yield `the drive can't read ${filesText(unreadable.all)} from its own disks`
  for (const { peerId, machine, title, response } of [
    ...(own ? otherMachines(own) : []),
    ...askedMachines(plan, facts),
  ]) {
    if (peerId === machine && response !== undefined && response.kind !== 'silent')
      yield `${title} ${RESPONSES[response.kind]}`
  }
  for (const { path, failure } of disks) {
    const isDescribed = sources.some(({ location }) => location === path)
    if (failure === undefined && !isDescribed) yield `the disk ${path} is in use`
  }
  for (const source of sources) yield* sourceText(source, plan, facts)
  const alone = Math.max(0, ...sources.map(({ supplies }) => supplies?.count ?? 0))
  if (unreadable !== undefined && unreadable.restorable.count > alone)
    yield `together, these can bring back ${filesText(unreadable.restorable)}`
  for (const { location, original } of plan.clones)
    yield `${location} is a copy of the disk ${original}, so it is only read, and not used as a disk`
  const offered = plan.options.flatMap(({ base }) => (base.type === 'source' ? base.source : []))
  const lineages = offered.map(({ history }) => history!.lineage)
  const other = offered.find((_, at) => !areRelated(lineages[at]!, lineages[0]!))
  if (other !== undefined)
    yield `${titleOf(offered[0]!)} and ${titleOf(other)} belong to different drives`
  for (const { disk, failure, ...files } of kept)
    if (failure === undefined) yield `${placeOf(disk)} has kept ${newerText(files)}`
}

/** Says what a source has, and what it would bring back. */
function* sourceText(
  source: SourceFacts,
  { base }: RecoveryPlan,
  { own, unreadable }: RecoveryFacts,
): Generator<string> {
  const { history, failure, supplies, downloadBytes } = source
  const title = titleOf(source)
  const hasDrive = own !== undefined && !own.isEmpty
  if (history !== undefined) {
    const isOther = hasDrive && !areRelated(own.lineage, history.lineage)
    const continued = base !== undefined && 'source' in base ? base.source : undefined
    const newer = history.newerThan[hasDrive ? HERE : (continued?.location ?? '')]
    const size = !hasDrive && downloadBytes ? `, with ${humanBytes(downloadBytes)} to download` : ''
    yield `${title} has ${isOther ? 'a different drive' : 'the drive'} as of ${changeTimeText(history.changedAtMs)}${newer?.count ? `, with ${newerText(newer)}` : size}`
  } else if (failure === undefined) yield `${title} has file data, but no file names`
  if (supplies === undefined || unreadable === undefined || isNone(unreadable.all)) return
  yield isNone(supplies)
    ? `${title} can't bring back any of the unreadable files by itself`
    : `${title} can bring back ${filesText(supplies)}`
}

function* unseenText(plan: RecoveryPlan, facts: RecoveryFacts): Generator<string> {
  const { own, sources, disks, kept } = facts
  const machines = own ? otherMachines(own) : []
  for (const title of titlesOf(machines.filter(({ response }) => response.kind === 'silent')))
    yield `${title} does not respond`
  const missing = missingDisks(facts)
  for (const { path, failure } of missing) yield `the disk ${path}: ${failure}`
  for (const source of sources) {
    const isListed = disks.some(({ path }) => path === source.location)
    if (source.failure !== undefined && !isListed) yield `${titleOf(source)}: ${source.failure}`
    for (const warning of source.warnings ?? []) yield `${titleOf(source)}: ${warning}`
  }
  for (const { disk, failure } of kept)
    if (failure !== undefined) yield `a former list of files on ${placeOf(disk)}: ${failure}`
  for (const { peerId, machine, title, response } of askedMachines(plan, facts))
    if (peerId === machine && (response?.kind ?? 'silent') === 'silent')
      yield `${title} does not respond`
  for (const disk of plan.first.flatMap((each) => (each.type === 'pass-disks' ? each.disks : []))) {
    const isMentioned =
      missing.some(({ peerId }) => peerId === disk.peerId) ||
      sources.some(({ location, failure }) => failure && location === disk.diskPath)
    if (!isMentioned) yield `${absentTitle(disk)} was not given`
  }
}

/** Returns the members that only the restored disks know of. */
function askedMachines({ absent }: RecoveryPlan, { own }: RecoveryFacts): AbsentMember[] {
  return absent.filter(({ peerId }) => !own?.others.some((each) => each.peerId === peerId))
}

function inspectedText({ dataDir, own, disks, sources }: RecoveryFacts): string[] {
  const inUse = disks.filter(({ failure }) => failure === undefined).map(({ path }) => path)
  const online = own ? otherMachines(own).filter(({ response }) => response.kind !== 'silent') : []
  const locations = sources.map(({ location }) => location)
  return [...new Set([dataDir, ...inUse, ...locations, ...titlesOf(online)])]
}

function baseText(base: Base): string {
  switch (base.type) {
    case 'here':
      return 'this machine'
    case 'elsewhere':
      return machinesText(base.machines)
    case 'disks':
      return 'the protected disks'
    case 'source':
      return titleOf(base.source)
    case 'empty':
      return 'a new, empty drive'
  }
}

function asOfText(base: Base, { own }: RecoveryFacts): string {
  const state = base.type === 'here' ? own?.state : 'source' in base && base.source?.history
  return state ? `, as of ${changeTimeText(state.changedAtMs)}` : ''
}

/** Returns the sentence for a loss. */
export function lossText(loss: RecoveryLoss): string {
  switch (loss.type) {
    case 'own-changes':
      return 'any renames, removals and revocations that only this data directory has. Its newer files are kept'
    case 'since-snapshot':
      return 'changes after that time, and what a vault does not contain: the trash, passwords, tokens, links, devices, S3 keys and public access. Users who were removed since then come back, without a password'
    case 'since-backup':
      return 'if no other disk or machine is more recent, users, tokens, links, devices and public access that were removed since the backup will work again, and so will old passwords'
    case 'not-on-disks':
      return loss.withoutVoters
        ? `changes that did not reach these disks, including revocations: ${REVOCATIONS_TEXT}. If another disk or machine returns with newer files, they are kept for you to import`
        : 'nothing that these disks have acknowledged, unless they were restored from images'
    case 'files-on-absent-disks':
      return "files that need the missing disks can't be read until those return"
    case 'spare-returns':
      return `the spare ${loss.machine} remains a member and rejoins by itself, even if it was removed since then`
    case 'kept-files':
      return 'the newer files that this machine has kept are deleted permanently'
    case 'files-in-no-source':
      return `${countsText(loss.files)} will stay unreadable, unless another disk, machine or vault has the data`
    default:
      return takeoverLossText(loss)
  }
}

/** Returns the sentences for a piece of advice. They may contain commands. */
export function adviceText(advice: Advice): string | string[] {
  switch (advice.type) {
    case 'start-on':
      return `if ${advice.dataDir} is intact, run the node on it, which also keeps your users and settings: dps-node start --data-dir ${shellWord(advice.dataDir)}`
    case 'restore-copy':
      return 'if you have a recent copy of the damaged files or of the directory, restore it'
    case 'move-aside': {
      const aside = shellWord(`${advice.dataDir}.broken`)
      return [
        `move ${advice.dataDir} to ${aside}, and pass that folder, your other disks and your vault to: dps-node recover ${aside}`,
        'if other machines still have the drive, start with an empty data directory instead, and invite this machine again',
      ]
    }
    case 'pass-sources':
      return [
        'mount your protected disks or your old system disk, and pass their folders, or the location of your vault: dps-node recover FOLDER',
        'if another machine still has the drive, run the command there',
      ]
    case 'mount-disks': {
      const [disk, it] = advice.folders.length === 1 ? ['disk', 'it'] : ['disks', 'them']
      return `mount the ${disk} holding ${and(advice.folders)}, and the node takes ${it} back by itself. If a disk is mounted somewhere else, add its folder to the command`
    }
    case 'pass-disks':
      return `mount ${and(advice.disks.map(absentTitle))} too, and add its folder to the command`
    case 'mount-writable':
      return [
        `the disk ${advice.folder} is read-only. Mount it read-write, or copy its folder to a new disk and use that one, and run this command again`,
        `to only copy its files out, run: dps-node salvage ${words(advice.all)} --to OUT`,
      ]
    case 'replace-disk': {
      const folder = shellWord(advice.folder)
      return `if the disk ${advice.folder} is permanently lost, mount an empty one there and run: dps-node disk add ${folder}; or continue with fewer disks: dps-node disk retire ${folder}`
    }
    case 'protect-again':
      return `the disk ${advice.folder} is not part of the drive, and has no newer files. To use it again, run: dps-node disk protect ${shellWord(advice.folder)}`
    case 'empty-disk':
      return `the disk ${advice.folder} is from an earlier installation, and the drive has all of its current files. To use it again, delete everything in that folder, including the trash and earlier versions that only it may have, and run: dps-node disk protect ${shellWord(advice.folder)}`
    case 'turn-on': {
      const reasons = {
        resumes: ', and the drive resumes by itself',
        'has-taken-over': ', which has taken over the drive',
      }
      return `turn on ${machinesText(advice.machines)}${advice.because ? reasons[advice.because] : ''}`
    }
    case 'recover-there':
      return advice.because === 'is-ahead'
        ? `${advice.machine} has more recent changes, so run there: dps-node recover`
        : `${advice.machine} has changes that the drive is missing; on ${advice.machine}, run: dps-node recover`
    case 'recover-there-if-read-only':
      return `if the drive is read-only on ${machinesText(advice.machines)}, run there: dps-node recover`
    case 'join':
      return joinText(advice)
    case 'join-and-import':
      return [
        `${advice.machine} has taken over the drive, so these disks are outdated. Start the node on this machine. Then run on ${advice.machine}: dps-node cluster invite; then run here: dps-node cluster join TOKEN`,
        `after that, import any files that only the disks have: dps-node recover ${words(advice.folders)}`,
        'when you have checked the files, you can empty those folders and use the disks again',
      ]
    case 'leave':
      return 'to continue as a single node, run: dps-node cluster leave'
    case 'overrule':
      return `to continue from this machine instead, stop ${advice.machine} and add: --continue-from here`
    case 'invite-back':
      return `to bring ${and(advice.machines)} back, create an invitation: dps-node cluster invite; if a machine was stolen, lock it out: dps-node node remove --lost NAME`
    case 'invite-old-machines':
      return "an old machine that comes back can't know of this drive, and accepts changes until you invite it: dps-node cluster invite"
    case 'rehearse':
      return 'if the original drive is still running and this is only a test, add: --rehearse'
    case 'rebuild-on-new-node':
      return [
        'this node already has files of its own, a vault or other members',
        'rebuild the drive on a new node, with a different --data-dir. To get files back into this drive instead, run: dps-node recover LOCATION',
      ]
    case 'add-space': {
      // A drive can only be rebuilt on a node without other members, which protected disks are.
      const later =
        advice.step === 'rebuild-from-vault' ? '. You can protect the disks afterwards' : ''
      return [
        `the files won't fit: they need about ${humanBytes(advice.neededBytes)}, and there is space for ${humanBytes(advice.freeBytes)}`,
        `start the node, add a larger disk, and run this command again${later}: dps-node disk add DIR`,
        'to copy as many files as fit, add: --allow-partial',
      ]
    }
    case 'problem': {
      const { message, hint } = advice.problem
      return hint === '' ? message : `${message}; ${hint}`
    }
  }
}

function joinText({ machines, because }: Extract<Advice, { type: 'join' }>): string {
  const other = because === 'removed' ? 'a machine that has the drive' : machinesText(machines)
  const reasons = {
    removed: 'this machine was removed from the drive. ',
    'taken-over': `${other} ${RESPONSES.successor}. `,
    stranger: `${other} ${RESPONSES.stranger}. `,
  }
  return `${because ? reasons[because] : ''}Files that only this machine has are kept when it joins. First run on ${other}: dps-node cluster invite; then run here: dps-node cluster join TOKEN; then import those files: dps-node recover`
}

function titleOf({ kind, location }: SourceFacts): string {
  const what = { vault: 'the vault', 'data-directory': 'the data directory' }[kind as string]
  return `${what ?? 'the disk'} ${location}`
}

function absentTitle({ title, isDisplaced, diskPath }: AbsentMember): string {
  return isDisplaced ? `the disk that was previously at ${diskPath}` : title
}

function placeOf(disk: string): string {
  return disk === '' ? 'this machine' : `the disk ${disk}`
}

function machinesText(machines: readonly string[]): string {
  return machines.length === 0 ? 'the disks' : and(machines)
}

function filesText(files: FileCounts): string {
  const examples = files.examples.length === 0 ? '' : `, such as ${files.examples.join(', ')}`
  return `${countsText(files)} (${humanBytes(files.sizeBytes)}${examples})`
}

function newerText(files: NewerSummary): string {
  return `${count(files.count, 'file')} (${humanBytes(files.sizeBytes)}) that the drive is missing, such as ${files.examples.join(', ')}`
}

function isNone(files: FileCounts): boolean {
  return files.count + files.pastCount === 0
}

function and(names: readonly string[]): string {
  return names.join(' and ')
}

function words(paths: readonly string[]): string {
  return paths.map(shellWord).join(' ')
}
