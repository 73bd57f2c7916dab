/** Translates the problems that `status` lists into what the owner does about them. */
import { dirname } from 'node:path'
import { jsonLines } from '../support/processes.js'
import { hashOf } from './files.js'
import type { Household } from './household.js'
import { missingFiles } from './invariants.js'
import type { Disk, Machine, Problem, Status } from './machine.js'
import { recover, recoverOriginal, rejoin } from './recovery.js'

export interface Remedy {
  /** Identifies the remedy from one poll to the next. */
  id: string
  /** How long the owner watches the problem before acting, because many go away by themselves. */
  graceMs: number
  /** @param attempt how often this remedy has been applied before */
  apply(attempt: number): Promise<unknown>
}

const isWorking = ({ state }: Status['disks'][number]) => state === 'ok' || state === 'full'

/** Returns the plugged disks of the server that its status does not list as working. */
export function unlistedDisks({ server }: Household, { disks }: Status): Disk[] {
  const working = disks.filter(isWorking).map(({ path }) => path)
  return server.plugged.filter(({ folder }) => !working.includes(folder))
}

/** Returns the remedies for disks that `status` can't ask for, because it may not know them. */
export function introductions(home: Household, status: Status): Remedy[] {
  return unlistedDisks(home, status)
    .filter(({ mayBeUnknown }) => mayBeUnknown)
    .map((disk) => ({
      id: `introduce ${disk.name}`,
      graceMs: 3_000,
      async apply(attempt) {
        const isKnown = status.disks.some(({ path }) => path === disk.folder)
        // Unprotected chunks are useless to a drive that has lost its record of their disk.
        if (attempt > 0 && !isKnown && !disk.isProtected) home.removeDisk(disk)
        else await recover(home, home.server, [disk.folder])
      },
    }))
}

/** Returns the remedy for a problem of `machine`, or undefined if the owner can only wait. */
export function remedyFor(
  home: Household,
  machine: Machine,
  status: Status,
  problem: Problem,
): Remedy | undefined {
  const { code, remedy } = problem
  const after = (graceMs: number, apply: Remedy['apply']) => ({
    id: `${machine.name} ${code} ${problem.disk}`,
    graceMs,
    apply,
  })
  const command = remedy.commands[0]?.split(' ') ?? []
  const offers = (start: string) => remedy.commands.some((each) => each.startsWith(start))
  const isComplete = home.absent.length === 0

  if (code === 'taken-over' || code === 'removed') return after(0, () => rejoin(home, machine))
  if (code === 'newer-files') return after(0, (attempt) => importFiles(home, machine, attempt))
  if (remedy.action === 'mount-disk' || code === 'disk-unavailable') {
    // The owner doesn't give up on a disk while one that still exists is unaccounted for.
    if (machine !== home.server || machine.unplugged.length > 0) return undefined
    if (unlistedDisks(home, status).length > 0)
      return offers('recover') ? after(10_000, () => recover(home, machine)) : undefined
    return after(2_000, () => replaceDisk(home, status, problem))
  }
  if (code === 'no-leader' && machine !== home.server) return undefined
  if (offers('recover')) return after(5_000, () => recover(home, machine))
  if (offers('vault take-over')) return after(0, () => machine.run(command, home.vault?.words))
  if (code === 'vault-lost-branch') return after(0, (attempt) => importVault(home, attempt))
  if (/vault-offline$/.test(code) && machine === home.server && !home.oldServer)
    return after(2_000, () =>
      machine.run(['vault', 'set', 'usb', '--location', home.vault!.folder]),
    )
  if (/^(files-lost|files-unreadable|files-not-restored)$/.test(code) && isComplete)
    return after(5_000, () => giveUpFiles(home))
  if (code === 'versions-unreadable' && isComplete)
    return after(5_000, () => machine.run(['trash', 'empty', '--all', '--force']))

  switch (remedy.action) {
    case 'run':
      return after(2_000, () => machine.run(command))
    case 'stop-and-run':
      return after(2_000, () => machine.shutDown().then(() => machine.run(command)))
    case 'restart':
    case 'check-disk':
      return isComplete ? after(10_000, () => machine.shutDown()) : undefined
    case 'free-space':
      return isComplete && machine === home.server
        ? after(10_000, () => machine.run(['disk', 'add', home.newDisk().folder]))
        : undefined
    default:
      return undefined
  }
}

/** Imports newer files, and discards those that two attempts have reported as not importable. */
async function importFiles(home: Household, machine: Machine, attempt: number): Promise<void> {
  const code = await recover(home, machine)
  if (code === 3 && attempt > 0 && (await mayGiveUp(home)))
    await recover(home, machine, ['--discard'])
}

/** Imports the files that only the vault has, and then lets the vault forget their history. */
async function importVault(home: Household, attempt: number): Promise<void> {
  if (attempt === 0) await recover(home, home.server, [home.vault!.folder])
  else if (await mayGiveUp(home))
    await home.server.run(['vault', 'prune', 'usb', '--abandoned', '--yes'])
}

async function replaceDisk(home: Household, status: Status, problem: Problem): Promise<void> {
  const { server, trouble } = home
  if (status.cluster.leader === null) return
  const there = server.plugged.find(({ folder }) => folder === problem.disk)
  if (trouble.replacesDisks && there === undefined) {
    const disk = home.newDisk(dirname(problem.disk))
    if ((await server.run(['disk', 'add', disk.folder])).code === 0) return
    home.removeDisk(disk)
  }
  const dead = status.disks.find((disk) => disk.path === problem.disk && !isWorking(disk))
  await server.run(['disk', 'retire', dead?.id ?? problem.disk, '--force'])
}

/** Notes which files are reported as unreadable, and removes them once all others are safe. */
async function giveUpFiles(home: Household): Promise<void> {
  if (!(await mayGiveUp(home))) return await recoverOriginal(home)
  const { stdout } = await home.server.run(['repair', 'ls', '--json'])
  const listed = jsonLines<{ path?: string; state: string }>(stdout)
  // Invariant 4: no readable file is called lost, and on protected disks none stays at risk.
  for (const { path, state } of listed) {
    if (path === undefined || (state === 'at-risk' && !home.server.isProtected)) continue
    if (await hashOf(home.server, path)) return home.log(`${path} is readable, but ${state}`)
  }
  for (const { path, state } of listed) if (state !== 'at-risk') home.trouble.reports += `${path}\n`
  await home.server.run(['repair', 'give-up', '--unavailable', '--force'])
}

/** The owner waits for files that must come back, so that impatience never causes a loss. */
async function mayGiveUp(home: Household): Promise<boolean> {
  if (home.absent.length > 0) return false
  const missing = await missingFiles(home)
  if (missing.length > 0) home.log(`waiting for ${missing.map(({ name }) => name).join(', ')}`)
  return missing.length === 0
}
