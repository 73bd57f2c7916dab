/** Compares the drive with the ledger. */
import { statfsSync } from 'node:fs'
import { between, MIB } from '../support/data.js'
import { eventually } from '../support/temp.js'
import { storedBytes } from './chunk-tables.js'
import { hashOf, listFiles, nameOf } from './files.js'
import type { Household } from './household.js'
import { type Medium, VAULT, type Version } from './ledger.js'
import type { Status } from './machine.js'

/** Time allowed for a file to become readable on a drive that is missing a disk or a machine. */
const DEGRADED_READ_MS = 30_000
/**
 * Time allowed for the space of deleted files to return. A drive also refuses files if only its system
 * disk is full, and the other disks then collect their garbage only every five minutes.
 */
const RECLAIM_MS = { full: 180_000, otherwise: 400_000 }
/** A data disk with less free space is low on space: its reserve, and a tenth of the rest. */
const LOW_BYTES = 48 * MIB

type File = Pick<Version, 'name' | 'sha256'>

const isSame = (a: File) => (b: File) => a.name === b.name && a.sha256 === b.sha256
const without = (versions: Version[], files: File[]) =>
  versions.filter((version) => !files.some(isSame(version)))
const names = (files: File[]) => files.map(({ name }) => name).join(', ')

export function claimsTolerance({ health }: Status): boolean {
  return health.summary.startsWith('The drive can tolerate the loss of')
}

/** Reads the files whose names pass the filter. Throws if any returns bytes that nobody wrote. */
async function readFiles({ server, ledger }: Household, filter = (_name: string) => true) {
  const readable: File[] = []
  const unreadable: string[] = []
  for (const path of await listFiles(server)) {
    const name = nameOf(path)
    if (!filter(name)) continue
    const sha256 = await hashOf(server, path)
    if (sha256 === undefined) unreadable.push(path)
    else if (ledger.wasUploaded(name, sha256)) readable.push({ name, sha256 })
    else throw new Error(`invariant 1: ${path} has content that was never written to it`)
  }
  return { readable, unreadable }
}

/** Returns the versions that the connected media can supply, but the drive does not return. */
export async function missingFiles(home: Household, absent = home.absent): Promise<Version[]> {
  const required = home.ledger.required(absent)
  const { readable } = await readFiles(home, (name) => required.some((v) => v.name === name))
  return home.ledger.unexcused(without(required, readable), absent)
}

async function untilReadable(invariant: string, home: Household, absent: Medium[]): Promise<void> {
  const check = async () => {
    const missing = await missingFiles(home, absent)
    if (missing.length > 0) throw new Error(`unreadable: ${names(missing)}`)
    return true
  }
  await eventually(invariant, check, { timeoutMs: DEGRADED_READ_MS })
}

/**
 * Invariant 2, while a disk or machine is absent: a tolerated loss costs no file. If `status` claims
 * to tolerate another loss, the ledger holds the drive to that too.
 */
export async function checkDegraded(home: Household, status: Status): Promise<void> {
  const { original } = home.trouble
  const absent = [...home.absent, VAULT, ...(original ? [original.medium] : [])]
  await untilReadable('invariant 2: a tolerated loss costs no file', home, absent)
  if (!claimsTolerance(status)) return
  for (const { guarantees } of home.ledger.required(absent))
    guarantees.degraded = { media: home.mediaOf(home.server), tolerated: 1 }
}

/**
 * Invariants 1 and 2, on a drive that reports no problems. The ledger then continues with the files
 * that the drive has, which may include some that it did not have to keep.
 */
export async function checkFiles(home: Household): Promise<void> {
  const { ledger, trouble } = home
  const { readable, unreadable } = await readFiles(home)
  const lost = ledger.unexcused(without(ledger.required(home.absent), readable), home.absent)
  if (lost.length > 0) {
    const evidence = JSON.stringify(lost[0]!.guarantees)
    throw new Error(`invariants 1, 2: surviving media had ${names(lost)}, as in ${evidence}`)
  }
  if (unreadable.length > 0)
    throw new Error(`invariant 1: status is ok, but can't read ${unreadable.join(', ')}`)
  const silent = without(ledger.known(), readable).filter((v) => !trouble.reports.includes(v.name))
  if (silent.length > 0) throw new Error(`invariant 1: ${names(silent)} vanished without a report`)
  ledger.versions = readable.map(
    (file) => ledger.versions.find(isSame(file)) ?? { ...file, guarantees: {}, listedOn: [] },
  )
}

/**
 * Invariant 4, at the end of a life: whatever has happened to a protected drive, all of its files
 * are redundant again. Instead of trusting `status`, this unplugs a disk and reads them.
 */
export async function checkRedundancy(home: Household): Promise<void> {
  const disks = home.server.disks.filter(({ isProtected }) => isProtected)
  const disk = disks[between(home.random, 0, disks.length - 1)]
  if (disk === undefined) return
  home.log(`reading all files without disk ${disk.name}`)
  // The spare's copies must not stand in for those of the disks.
  await home.spare?.shutDown()
  disk.unplug()
  await untilReadable(`invariant 4: all files are readable without ${disk.name}`, home, [])
}

/** Returns the size of the file data on the server's disks, as their file systems report it. */
export function usedBytes({ server }: Household): number {
  return storedBytes([server.system, ...server.plugged])
}

/** Measures a drive that has just refused a file. */
export function measureFull(home: Household) {
  const free = home.server.plugged.map(({ folder }) => statfsSync(folder))
  const freeBytes = free.map(({ bavail, bsize }) => bavail * bsize)
  home.log(`free on the data disks: ${freeBytes.map((each) => Math.round(each / MIB))} MiB`)
  return { bytes: usedBytes(home), areDisksFull: freeBytes.every((each) => each < LOW_BYTES) }
}

/**
 * Invariant 5: the space of deleted files returns. A quarter must return without a command, because
 * only disks that are short of space collect garbage at once. Half must return after `gc`, because
 * the store keeps garbage until a whole region is worth reclaiming.
 */
export async function checkSpace(
  home: Household,
  { bytes: fullBytes, areDisksFull }: ReturnType<typeof measureFull>,
  deletedBytes: number,
): Promise<void> {
  const mib = (bytes: number) => `${Math.round(bytes / MIB)} MiB`
  const hasFreed = (share: number) => () => {
    const freedBytes = fullBytes - usedBytes(home)
    const text = `${mib(deletedBytes)} of ${mib(fullBytes)} were deleted, and ${mib(freedBytes)} freed`
    if (freedBytes < share * deletedBytes) throw new Error(text)
    home.log(text)
    return true
  }
  const options = { timeoutMs: RECLAIM_MS[areDisksFull ? 'full' : 'otherwise'], everyMs: 1_000 }
  await eventually('invariant 5: space returns without a command', hasFreed(1 / 4), options)
  await home.server.run(['gc'])
  await eventually('invariant 5: space returns after gc', hasFreed(1 / 2), options)
}

/**
 * Records where the files of a healthy drive are. What `status` claims can only add to the files
 * that must survive, which is how invariant 2 is checked.
 */
export function recordGuarantees(home: Household, status: Status, isSpareComplete: boolean): void {
  const { server, spare, ledger } = home
  const hasSpare = spare !== undefined && isSpareComplete
  // After the old server has rejoined, the files may be on either machine.
  const others = home.oldServer?.media ?? []
  const media = [...home.mediaOf(server), ...others]
  for (const version of ledger.versions) {
    version.guarantees.server = { media, tolerated: claimsTolerance(status) ? 1 : 0 }
    delete version.guarantees.degraded
    if (hasSpare) version.guarantees.spare = { media: home.mediaOf(spare), tolerated: 0 }
    version.listedOn = [server.system, ...server.disks.filter((disk) => disk.isProtected)].map(
      ({ medium }) => medium,
    )
  }
}
