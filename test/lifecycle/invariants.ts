/** Compares the drive with the ledger. */
import { eventually } from '../support/temp.js'
import { hashOf, listFiles, nameOf } from './files.js'
import type { Household } from './household.js'
import { VAULT, type Version } from './ledger.js'
import type { Status } from './machine.js'

/** Time allowed for a file to become readable on a drive that is missing a disk or a machine. */
const DEGRADED_READ_MS = 30_000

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
  return without(required, readable)
}

/**
 * Invariant 2, while a disk or machine is absent: a tolerated loss costs no file. If `status` claims
 * to tolerate another loss, the ledger holds the drive to that too.
 */
export async function checkDegraded(home: Household, status: Status): Promise<void> {
  const absent = [...home.absent, VAULT]
  const check = async () => {
    const missing = await missingFiles(home, absent)
    if (missing.length > 0) throw new Error(`unreadable: ${names(missing)}`)
    return true
  }
  await eventually('invariant 2: a tolerated loss costs no file', check, {
    timeoutMs: DEGRADED_READ_MS,
  })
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
  const lost = without(ledger.required(home.absent), readable)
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
