/** Decides what a prune deletes, and what a person must give up for it. It changes nothing. */
import { hash } from 'node:crypto'
import { confirmedNow, DpsError, plural } from '../../base/index.js'
import { type RetentionRule, releasedBlocks, retentionOf } from '../../metadata/index.js'
import { keyIdInTrailer } from '../format/envelope.js'
import { compareSnapshots, type VaultSnapshot } from '../format/snapshot.js'
import { findBranchFiles, HIDDEN_TEXT, historyEnds, namelessText } from './branches.js'
import { foreignCatalogs } from './catalog.js'
import { isOfChain } from './check.js'
import { keepColdFiles } from './holds.js'
import type { TaskOptions } from './report.js'
import { type LocalPages, Survey } from './survey.js'
import { rollbackOf, type VaultTurn } from './turn.js'

export interface PrunePlan {
  /** The names of the snapshots and catalogs that go. */
  dropped: string[]
  /** Of everything that stays. */
  survey: Survey
  /** The names of damaged packs that stay, because they may have what is missing. */
  spared: ReadonlySet<string>
  /** What goes only because a person gives it up: one line for each thing. */
  losses: string[]
  /** Of the lost files, of which `losses` names only the first ones. */
  lostDigest: string
  /** Those that could be read, also the dropped ones. */
  snapshots: readonly VaultSnapshot[]
  /** The number of cold files that stay only for other clusters, and whether one of them was purged here. */
  heldFiles: number
  holdsPurged: boolean
}

/**
 * @throws DATA_LOSS if damage hides what is needed, unless the request gives it up; FAILED_PRECONDITION if an intact
 * object can't be read; and the errors of the store
 */
export async function planPrune(
  turn: VaultTurn,
  { force = false, abandoned = false }: TaskOptions,
  local: LocalPages,
): Promise<PrunePlan> {
  const { repository, options } = turn
  const { snapshots, unreadable } = await repository.snapshots(options)
  const foreign = foreignCatalogs(turn)
  const losses: string[] = []
  const giveUp = (what: string) => {
    if (!force) throw uncertain(turn, what)
    losses.push(what)
  }
  const rollback = rollbackOf(turn)
  if (rollback !== undefined) giveUp(rollback)
  const abandon = (what: string) => {
    if (!abandoned) throw neededByOthers(turn, what)
    losses.push(what)
  }
  for (const name of [...unreadable, ...foreign.unreadable]) {
    const intact = await repository.readWhole(name, options)
    if (intact !== undefined) {
      if (!hasForeignKey(turn, intact)) throw notUnderstood(turn, name)
      abandon(`${name} has a key that only a former cluster knows`)
    } else if (unreadable.includes(name)) giveUp(`${name} is damaged`)
    else
      abandon(
        `${name}, which may hold cold files of a former cluster or of another copy of the vault, is missing or damaged`,
      )
  }
  const dropped = [...unreadable, ...foreign.unreadable]

  const { survey, expired, unreplaced, early } = await surveyKept(turn, snapshots, {
    force,
    abandoned,
    local,
  })
  losses.push(
    ...unreplaced.map((each) => `${described(each)}, which may have files that later ones lack`),
  )
  const earlier = early.filter((each) => !unreplaced.includes(each))
  if (earlier.length > 0)
    losses.push(`${plural(earlier.length, 'earlier snapshot')} of a past that the drive has left`)
  dropped.push(...expired.map(({ name }) => name), ...foreign.obsolete)
  if (abandoned) dropped.push(...foreign.valid.map(({ name }) => name))
  const held = await keepColdFiles(turn, survey, foreign.valid, dropped)
  if (abandoned && held.files > 0)
    losses.push(
      `the protection of ${plural(held.files, 'cold file')} of a former cluster or a lost past`,
    )
  if (!held.isKnown) abandon("a list of a former cluster's cold files is missing or damaged")
  if (!survey.isExhaustive) giveUp('some of its lists of files are missing or damaged')

  // A pack whose table can't be read may have what is missing.
  const isDoubtful = (name: string) =>
    survey.doubtfulPacks.has(name) || (survey.lacksBlobs && !repository.index.pack(name))
  const packs = await repository.packNames()
  const doubtful = packs.filter(isDoubtful).sort()
  if (force) {
    const paths = new Set([...survey.lostFiles.values()].map(({ path }) => path))
    for (const snapshot of survey.brokenSnapshots)
      losses.push(`the files whose names are missing in ${described(snapshot)}`)
    for (const path of [...paths].sort())
      losses.push(`${path}: what can't be restored of it now, in all snapshots`)
    const unclaimed = packs.filter(
      (name) => repository.index.pack(name)?.kind === 'data' && !survey.uses.has(name),
    )
    if (!survey.isExhaustive)
      losses.push(
        `intact bytes that only the missing lists name, also if those come back: ${plural(unclaimed.length, 'whole pack')}, and parts of others`,
      )
    for (const name of doubtful) losses.push(`${name} is damaged`)
  }
  const isGivenUp = (each: VaultSnapshot) => unreplaced.includes(each) || early.includes(each)
  const sources = {
    kept: snapshots.filter((each) => !expired.includes(each)),
    ends: expired.filter(isGivenUp),
    others: expired.filter((each) => !isGivenUp(each)),
    catalogs: abandoned ? foreign.valid : [],
  }
  const { count, paths, nameless, digest, hidesFiles } = await findBranchFiles(turn, sources, local)
  if (nameless > 0) losses.push(namelessText(nameless))
  for (const path of paths)
    losses.push(`${path}: neither the drive nor a kept snapshot has this content`)
  if (count > paths.length) losses.push(`and ${plural(count - paths.length, 'more file')}`)
  if (hidesFiles) losses.push(HIDDEN_TEXT)
  if (abandoned) {
    const view = await turn.view()
    for (const each of sources.kept.filter((each) => !isOfChain(view, each)))
      turn.report.findings.push(
        `${described(each)} stays until a later one is complete and undamaged`,
      )
  }
  return {
    dropped,
    survey,
    losses,
    lostDigest: digest,
    snapshots,
    spared: new Set(force ? [] : doubtful),
    heldFiles: abandoned ? 0 : held.files,
    holdsPurged: !abandoned && held.hasPurged,
  }
}

/**
 * Call it before {@link planPrune}. It returns a function that adds to the survey what other tasks have begun to need
 * while the prune has paused. A pack may be retired only after that function, and before the next pause.
 *
 * The function throws DATA_LOSS if damage has turned up meanwhile.
 */
export function followOthers(turn: VaultTurn): (survey: Survey) => Promise<void> {
  const { repository, options } = turn
  const known = new Set(repository.names('snapshots'))
  const { damage } = turn.vault.state
  repository.newlyCold = repository.index.scratch.table()
  let { pauses } = turn
  return async (survey) => {
    // The survey pauses too.
    while (pauses < turn.pauses) {
      pauses = turn.pauses
      const doubtful = survey.doubtfulPacks.size
      const added: VaultSnapshot[] = []
      for (const name of repository.names('snapshots').filter((each) => !known.has(each))) {
        added.push(await repository.snapshot(name, options))
        known.add(name)
      }
      await survey.addSnapshots(added.sort(compareSnapshots))
      const cooled = repository.newlyCold!
      repository.newlyCold = repository.index.scratch.table()
      await survey.addColdFiles(cooled.values())
      await cooled.drop()
      await survey.keep([...repository.catalogs.values()], [])
      const { message = damage?.message } = turn.vault.state.damage ?? {}
      if (
        !survey.isExhaustive ||
        survey.doubtfulPacks.size > doubtful ||
        message !== damage?.message
      )
        throw damagedMeanwhile(turn)
    }
  }
}

/** Binds a person's answer to the losses that this person has seen. */
export function confirmationOf({ losses, lostDigest }: PrunePlan): string {
  return hash('sha256', JSON.stringify([losses.toSorted(), lostDigest]), 'hex')
}

/**
 * The positions of the snapshots that the rule no longer keeps. It is the rule of the history, but a snapshot ages only
 * from the time of the next one. Otherwise ransomware after a quiet month would end the last good snapshot at once.
 *
 * @param timesMs of the snapshots, the oldest first
 */
export function expiredSnapshots(
  timesMs: readonly number[],
  nowMs: number,
  rule: RetentionRule,
): number[] {
  return timesMs.slice(1).flatMap((nextMs, at) => {
    const pair = [timesMs[at]!, nextMs].map((timeMs) => ({
      height: at,
      index: 0,
      timeMs,
      ranMs: 0,
    }))
    return releasedBlocks(pair, nowMs - Math.max(0, nextMs - timesMs[at]!), rule)
  })
}

/**
 * Chooses the snapshots that have expired, and surveys the others.
 *
 * @returns two parts of `expired` that need consent: `unreplaced`, and `early`, which the retention would still keep
 */
async function surveyKept(
  turn: VaultTurn,
  snapshots: readonly VaultSnapshot[],
  { force, abandoned, local }: { force: boolean; abandoned: boolean; local: LocalPages },
): Promise<{ survey: Survey } & Record<'expired' | 'unreplaced' | 'early', VaultSnapshot[]>> {
  const { member, repository } = turn
  const { newest, complete, damage } = turn.vault.state
  const view = await turn.view()
  // Neither clock alone may end a snapshot. That of the store has only whole seconds.
  const nowMs = Math.min(confirmedNow(member.clock), repository.store.now() + 2_000)
  const timesMs = snapshots.map(({ block }) => block.timeMs)
  const ends = await historyEnds(turn, snapshots)
  // After a take-over, the state knows no complete snapshot.
  const lastComplete = snapshots.findLast(({ missing }) => missing.length === 0)
  const old = new Set(
    expiredSnapshots(timesMs, nowMs, retentionOf(view)).map((at) => snapshots[at]),
  )
  // A lost branch goes at any age. Otherwise a person could not end the warning about it.
  const due = snapshots
    .filter(
      (each) => (abandoned && !isOfChain(view, each)) || (old.has(each) && !ends.includes(each)),
    )
    .filter(({ name }) => ![newest, complete, lastComplete].some((kept) => kept?.name === name))
  const without = async (expired: VaultSnapshot[]) => {
    const kept = snapshots.filter((each) => !expired.includes(each))
    return {
      survey: await Survey.of(turn, kept, local),
      expired,
      early: expired.filter((snapshot) => !old.has(snapshot)),
      unreplaced: expired.filter((snapshot) => ends.includes(snapshot)),
    }
  }
  const outcome = await without(due)
  // Until a backup has treated the damage, an older snapshot may be the last one that has a file.
  const isTreated = damage?.hasLosses === true && complete !== undefined
  const isUnsafe = damage?.isTreated === false || (outcome.survey.hasLosses && !isTreated)
  if (!isUnsafe || due.length === 0) return outcome
  return force ? { ...outcome, unreplaced: due } : await without([])
}

function hasForeignKey({ vault }: VaultTurn, object: Buffer): boolean {
  const keyId = keyIdInTrailer(object)
  return keyId !== undefined && vault.state.keys.every(({ id }) => id !== keyId)
}

/** No option gives such an object up. A newer program has written it, or the store has sent wrong bytes only once. */
function notUnderstood({ vault }: VaultTurn, name: string): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    `${name} in the vault '${vault.name}' is intact, but this program could not read it`,
    {
      hint: 'try again. If this lasts, install the newest version. To give it up, with the files that only it lists, move it out of the vault',
    },
  )
}

function described({ id, block }: VaultSnapshot): string {
  return `the snapshot ${id} of ${new Date(block.timeMs).toISOString()}`
}

export function uncertain(turn: VaultTurn, why: string): DpsError {
  const { vault } = turn
  return new DpsError(
    'DATA_LOSS',
    `it is not known what the vault '${vault.name}' still needs: ${why}`,
    {
      hint: `${rollbackOf(turn) ? 'connect the right disk; ' : ''}if a backup doesn't mend this, see what you would have to give up: dps-node vault prune ${vault.name} --force`,
    },
  )
}

export function damagedMeanwhile({ vault: { name } }: VaultTurn): DpsError {
  return new DpsError('DATA_LOSS', `damage was found during the prune of the vault '${name}'`, {
    hint: `the prune is repeated by itself. A backup repairs what it can: dps-node vault run ${name}`,
  })
}

export function neededByOthers({ vault }: VaultTurn, what: string): DpsError {
  return new DpsError('FAILED_PRECONDITION', what, {
    hint: `if no other cluster uses this vault any more, see what you would give up: dps-node vault prune ${vault.name} --abandoned`,
  })
}
