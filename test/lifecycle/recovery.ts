/** The recoveries that the owner starts, because of a remedy or because the server is gone. */
import type { WordedPlan } from '../../src/cli/recover/wording.js'
import { jsonLines } from '../support/processes.js'
import { isWritable } from './files.js'
import type { Household } from './household.js'
import type { Machine } from './machine.js'

/** Runs `recover --force`, chooses a history at random if it asks, and follows its advice. */
export async function recover(
  home: Household,
  machine: Machine,
  args: readonly string[] = [],
): Promise<number> {
  const run = (...choice: string[]) =>
    machine.run(['recover', ...args, ...choice, '--force', '--json'], home.vault?.words)
  home.doubtDisks(machine.unplugged)
  let result = await run()
  const [{ options = [], advice = [], isBlocked } = {}] = jsonLines<Partial<WordedPlan>>(
    result.stdout,
  )
  if (isBlocked && machine !== home.server && advice.some((each) => each.includes('cluster join')))
    await rejoin(home, machine)
  for (const each of advice) {
    const [, folder] = /dps-node disk protect (\S+)/.exec(each) ?? []
    if (folder !== undefined) await machine.run(['disk', 'protect', folder])
  }
  const choice = options[Math.floor(home.random() * options.length)]
  if (choice !== undefined) result = await run('--continue-from', choice.value)
  // Continuing from the spare's history is a takeover, after which the server has to rejoin.
  if (machine === home.spare && choice?.value === 'here' && result.code === 0) {
    home.oldServer = home.server
    promoteSpare(home)
  }
  if (result.code === 3 && !isBlocked) home.trouble.reports += result.stdout + result.stderr
  return result.code
}

/** Returns the folders of all disks at hand and of the vault, as arguments for `recover`. */
export function sources({ server, trouble, vault }: Household): string[] {
  return [...server.plugged, trouble.original, vault].flatMap((each) => each?.folder ?? [])
}

/** Passes the original of a stale clone to `recover`, if there is one. */
export async function recoverOriginal(home: Household): Promise<void> {
  const { original } = home.trouble
  if (original) await recover(home, home.server, [original.folder])
}

/** Makes the spare the server. It still has to be recovered, which its status will ask for. */
export function promoteSpare(home: Household): void {
  home.server = home.spare!
  home.spare = undefined
  home.offline.delete(home.server)
}

/** Gets a drive back after the loss of the system disk, from whatever is at hand. */
export async function reinstall(home: Household): Promise<void> {
  const { server, trouble } = home
  // A vault is enough to continue without the unplugged disks, but it would leave a spare behind.
  if (!server.isProtected && (home.vault === undefined || home.spare !== undefined)) home.replug()
  home.doubtDisks()
  if (!server.isProtected && home.spare !== undefined) {
    for (const disk of server.disks) home.removeDisk(disk)
    promoteSpare(home)
  } else if (server.isProtected || home.vault !== undefined) {
    const code = await recover(home, server, sources(home))
    if (code !== 0 && code !== 3) throw new Error('invariant 3: recover failed after a reinstall')
  }
  trouble.needsReinstall = false
}

/** Invites a machine that is no longer part of the drive. */
export async function rejoin(home: Household, machine: Machine): Promise<void> {
  if (await isWritable(machine)) {
    // A spare may have rejoined by itself since its status was read.
    const [own, server] = await Promise.all([machine.status(), home.server.status()])
    if (own.cluster.id === server.cluster.id && own.cluster.role !== 'removed') return
    throw new Error(`invariant 3: ${machine.name} has left the drive, but is still writable`)
  }
  const invitation = await home.server.run(['cluster', 'invite'])
  if (invitation.code === 0) await machine.run(['cluster', 'join', invitation.stdout.trim()])
}
