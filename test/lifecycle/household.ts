/** The state of a life: the machines, disks and vault, and what their owner knows. */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { seededRandom } from '../support/data.js'
import { tempDir } from '../support/temp.js'
import { Ledger, type Medium, VAULT } from './ledger.js'
import { Disk, type Log, type Machine } from './machine.js'

/** About 100 MiB of a data disk are left for files, so that it fills up within seconds. */
const DATA_DISK_MIB = 220

/** What has happened since the drive was last healthy. */
class Trouble {
  faults = 0
  /** Whether the owner has not reacted to the latest fault yet. */
  isNew = false
  /** Whether the system disk is empty, so that the server needs a new installation. */
  needsReinstall = false
  /** Whether the server has lost its newest metadata, so that the vault may be ahead of it. */
  isRolledBack = false
  /** Whether the owner intends to run `recover --restored`. */
  announcesRestore = false
  /** Whether the owner buys a new disk for a destroyed one, instead of retiring it. */
  replacesDisks = true
  /** The disk that a stale clone has replaced. It is mounted elsewhere. */
  original: Disk | undefined
  /** The output of the commands that have told the owner about unreadable files. */
  reports = ''
}

export class Household {
  readonly ledger = new Ledger()
  readonly random: () => number
  readonly log: Log
  /** The machine that runs the drive. After a takeover, this is the former spare. */
  server!: Machine
  spare: Machine | undefined
  /** The server from before a takeover, if it still exists. */
  oldServer: Machine | undefined
  /** The machines that the owner can't turn on at the moment. */
  readonly offline = new Set<Machine>()
  /** Names of destroyed spares that the owner has yet to remove from the drive. */
  lostSpares: string[] = []
  vault: { folder: string; words: string; isOverflow: boolean } | undefined
  trouble = new Trouble()
  /** The steps so far, such as `unplug:b`. */
  readonly history: string[] = []
  /** All machines that ever existed, for their logs. */
  readonly installed: Machine[] = []
  readonly #mounts = tempDir('dps-mounts-')
  #mountPoints = 0
  #disks = 0

  constructor(seed: number, log: Log) {
    this.random = seededRandom(seed)
    this.log = log
  }

  /** The machines that are turned on, or that the owner can turn on. The server is first. */
  get machines(): Machine[] {
    return [this.server, this.spare, this.oldServer].filter(
      (machine): machine is Machine => machine !== undefined && !this.offline.has(machine),
    )
  }

  /** The media that still exist, but are unplugged or in a machine that is offline. */
  get absent(): Medium[] {
    const unplugged = this.server.unplugged.map(({ medium }) => medium)
    return [...unplugged, ...[...this.offline].flatMap(({ media }) => media)]
  }

  get isHealthy(): boolean {
    return this.trouble.faults === 0
  }

  /** Returns the media that together hold all files of a machine, including cold ones. */
  mediaOf(machine: Machine): Medium[] {
    return [...machine.media, ...(this.vault?.isOverflow ? [VAULT] : [])]
  }

  /** Forgets the faults. The owner now trusts the drive, and wipes the original of a clone. */
  endTrouble(): void {
    const { original } = this.trouble
    if (original) this.ledger.lose(original.medium)
    original?.unmount()
    this.ledger.badSectors = []
    this.trouble = new Trouble()
  }

  newMountPoint(): string {
    const path = join(this.#mounts, `mnt${++this.#mountPoints}`)
    mkdirSync(path)
    return path
  }

  /** Mounts an empty data disk in the server. The disks are called a, b, c and so on. */
  newDisk(mountPoint = this.newMountPoint()): Disk {
    const disk = new Disk((10 + this.#disks++).toString(36), DATA_DISK_MIB, mountPoint)
    this.server.disks.push(disk)
    this.log(`disk ${disk.name} is at ${disk.folder}`)
    return disk
  }

  /** Discards the stale clone if the drive has taken its original back. */
  noteDisksInUse(folders: readonly string[]): void {
    const { original } = this.trouble
    if (original === undefined || !folders.includes(original.folder)) return
    for (const clone of this.server.disks.filter(({ name }) => name === original.name)) {
      this.removeDisk(clone)
      this.ledger.lose(clone.medium)
    }
    this.server.disks.push(original)
    this.trouble.original = undefined
  }

  disk(name: string): Disk {
    return name === 'system' ? this.server.system : this.server.disks.find((d) => d.name === name)!
  }

  /** Takes a data disk out of the server permanently. */
  removeDisk(disk: Disk): void {
    if (disk.isPlugged) disk.unmount()
    this.server.disks = this.server.disks.filter((other) => other !== disk)
  }

  /** Plugs the unplugged disks in again, each at the mount point that it has been assigned. */
  replug(): void {
    for (const disk of this.server.unplugged) {
      disk.mount()
      disk.isPlugged = true
    }
  }

  /** Notes that the server's list of disks may be outdated, or may no longer exist. */
  doubtDisks(disks = this.server.disks): void {
    for (const disk of disks) disk.mayBeUnknown = true
  }
}
