/** The steps in which something goes wrong, and those in which the owner deals with it. */
import { between } from '../support/data.js'
import { corruptSamples } from './chunk-tables.js'
import type { Household } from './household.js'
import type { Disk } from './machine.js'
import { repair } from './owner.js'
import { promoteSpare } from './recovery.js'
import { type Step, timesDone, when } from './step.js'

/** Maximum number of faults before the drive is healthy again. */
const FAULTS_MAX = 3
const BAD_SECTORS_MAX = 3

const namesOf = (disks: readonly Disk[]) => disks.map(({ name }) => name)
const combine = (names: readonly string[], options: readonly string[]) =>
  names.flatMap((name) => options.map((option) => (option ? `${name},${option}` : name)))

const isAfter = ({ history }: Household, step: RegExp) => step.test(history.at(-1) ?? '')

/** The variants of a double fault, which only happens to a healthy drive. */
function pairsOfDisks({ server, isHealthy }: Household): string[] {
  const names = when(isHealthy, namesOf(server.plugged))
  return names.flatMap((first) =>
    combine(
      [first],
      names.filter((name) => name !== first),
    ),
  )
}

/** Completes a fault. A second fault is likely to follow before the owner reacts to the first. */
function fault({ weight, variants, run }: Step): Step {
  return {
    weight(home) {
      const { faults, isNew } = home.trouble
      return weight(home) * (faults === 0 ? 1 : faults === 1 && isNew ? 1.5 : 0.15)
    },
    variants(home) {
      const { trouble, oldServer } = home
      return !oldServer && trouble.faults < FAULTS_MAX ? variants(home) : []
    },
    run(home, variant) {
      home.trouble.faults++
      home.trouble.isNew = true
      return run(home, variant)
    },
  }
}

function unplug(disk: Disk): void {
  disk.unplug()
  disk.isPlugged = false
}

function destroy(home: Household, disk: Disk): void {
  disk.fail()
  home.removeDisk(disk)
  home.ledger.lose(disk.medium)
}

/** Reconnects all disks and machines that still exist, and repairs the drive. */
export async function bringBack(home: Household): Promise<void> {
  home.replug()
  home.offline.clear()
  await repair(home)
}

export const FAULT_STEPS: Record<string, Step> = {
  unplug: fault({
    weight: (home) => (isAfter(home, /^restore:system/) ? 0.66 : 0.08),
    variants: ({ server }) => namesOf(server.plugged),
    run: async (home, name) => unplug(home.disk(name)),
  }),

  /** Each disk boots at the mount point of its predecessor. The variant names one that is absent. */
  swap: fault({
    weight: () => 0.22,
    variants: ({ server }) =>
      when(server.disks.length > 1 && server.unplugged.length === 0, [
        '',
        ...combine(namesOf(server.disks), ['absent']),
      ]),
    async run(home, variant) {
      const { disks } = home.server
      await home.server.shutDown()
      const mountPoints = disks.map(({ mountPoint }) => mountPoint)
      for (const disk of disks) disk.unmount()
      for (const [at, disk] of disks.entries()) disk.mount(mountPoints.at(at - 1))
      if (variant !== '') unplug(home.disk(variant.split(',')[0]!))
    },
  }),

  /** A disk boots at a path that the drive has never seen. */
  move: fault({
    weight: () => 0.04,
    variants: ({ server }) => namesOf(server.plugged),
    async run(home, name) {
      const disk = home.disk(name)
      await home.server.shutDown()
      disk.unmount()
      disk.mount(home.newMountPoint())
      home.doubtDisks([disk])
    },
  }),

  destroy: fault({
    weight: (home) => (isAfter(home, /^(rot|clone)/) ? 0.66 : 0.08),
    variants: ({ server }) => combine(namesOf(server.plugged), ['replace', 'replace', 'retire']),
    async run(home, variant) {
      const [name = '', remedy] = variant.split(',')
      destroy(home, home.disk(name))
      home.trouble.replacesDisks = remedy === 'replace'
    },
  }),

  /** A disk gets a few bad sectors, each in a different photo. If a second is named, it dies. */
  rot: fault({
    weight: (home) =>
      timesDone(home, 'rot') > 0 ? 0.04 : isAfter(home, /^(destroy|import|hoard)/) ? 0.66 : 0.2,
    variants(home) {
      const { server, ledger } = home
      const names = namesOf(server.disks.length > 0 ? server.plugged : [server.system])
      return when(
        ledger.versions.some(({ sample }) => sample),
        [...names, ...pairsOfDisks(home)],
      )
    },
    async run(home, variant) {
      const { ledger, random } = home
      const [disk, dead] = variant.split(',').map((name) => home.disk(name)) as [Disk, Disk?]
      // A running node would still have recent photos in memory.
      await home.server.shutDown()
      const samples = ledger.versions.flatMap(({ sample }) => sample ?? [])
      const count = corruptSamples(disk, samples, between(random, 1, BAD_SECTORS_MAX))
      for (let at = 0; at < count; at++) ledger.badSectors.push(disk.medium)
      home.log(`disk ${disk.name} has ${count} new bad sectors`)
      if (dead === undefined) return
      home.trouble.faults++
      destroy(home, dead)
    },
  }),

  /** The server boots with an earlier clone of a disk, while the original is still at hand. */
  clone: fault({
    weight: (home) => (isAfter(home, /^(write|import)/) ? 0.7 : 0.15),
    variants: ({ server, trouble }) =>
      when(
        trouble.original === undefined,
        namesOf(server.plugged.filter((disk) => disk.image?.isProtected === disk.isProtected)),
      ),
    async run(home, name) {
      const disk = home.disk(name)
      await home.server.shutDown()
      home.trouble.original = disk.replaceWithClone()
      home.doubtDisks([disk])
    },
  }),

  /**
   * The first disk dies, but the owner pulls the second one, and tries to add a new disk in its
   * place. The healthy disk later returns to the place of the dead one.
   */
  mispull: fault({
    weight: () => 0.1,
    variants: pairsOfDisks,
    async run(home, variant) {
      const { server } = home
      const [dead, pulled] = variant.split(',').map((name) => home.disk(name)) as [Disk, Disk]
      const { mountPoint } = pulled
      home.trouble.faults++
      destroy(home, dead)
      await server.shutDown()
      pulled.unmount()
      pulled.mount(dead.mountPoint)
      unplug(pulled)
      home.doubtDisks([pulled])
      const added = home.newDisk(mountPoint)
      await server.boot()
      if ((await server.run(['disk', 'add', added.folder])).code !== 0) home.removeDisk(added)
    },
  }),

  /** The system disk is destroyed, and replaced by an empty one. */
  reinstall: fault({
    weight: ({ server, vault, spare }) => (server.isProtected || vault || spare ? 0.08 : 0.005),
    variants: ({ trouble }) => when(!trouble.needsReinstall),
    async run({ server, ledger, trouble }) {
      await server.shutDown('SIGKILL')
      server.system.replace()
      server.system.image = undefined
      ledger.lose(server.system.renew())
      trouble.needsReinstall = true
      trouble.isRolledBack = true
      trouble.announcesRestore = false
    },
  }),

  /** A disk is rolled back to its image. A `silent` owner forgets to run `recover --restored`. */
  restore: fault({
    weight: (home) => (isAfter(home, /^(write|import)/) ? 0.9 : 0.08),
    variants({ server, trouble }) {
      const { system, plugged } = server
      const names = namesOf([system, system, system, ...plugged].filter(({ image }) => image))
      return when(!trouble.needsReinstall, combine(names, ['', 'silent']))
    },
    async run(home, variant) {
      const [name = '', isSilent] = variant.split(',')
      const disk = home.disk(name)
      await home.server.shutDown()
      disk.restoreImage(disk.image!.path)
      home.ledger.lose(disk.renew())
      for (const { guarantees } of disk.image!.versions)
        guarantees.image = { media: [disk.medium], tolerated: 0 }
      home.doubtDisks(name === 'system' ? home.server.disks : [disk])
      home.trouble.isRolledBack = true
      if (!isSilent) home.trouble.announcesRestore = true
    },
  }),

  'spare-off': fault({
    weight: () => 0.15,
    variants: ({ spare, offline }) => when(spare !== undefined && !offline.has(spare)),
    async run({ spare, offline }) {
      await spare!.shutDown()
      offline.add(spare!)
    },
  }),

  'lose-spare': fault({
    weight: () => 0.04,
    variants: ({ spare }) => when(spare !== undefined),
    async run(home) {
      const spare = home.spare!
      await spare.shutDown('SIGKILL')
      home.ledger.lose(spare.system.medium)
      home.offline.delete(spare)
      home.lostSpares.push(spare.name)
      home.spare = undefined
    },
  }),

  /** The server dies, and the spare has to take over. Only files change after that. */
  takeover: fault({
    weight: ({ history, offline }) => (history.length < 6 ? 0 : offline.size > 0 ? 0.66 : 0.4),
    variants: ({ spare, trouble, offline }) =>
      when(spare !== undefined && trouble.faults === offline.size),
    async run(home) {
      await home.server.shutDown('SIGKILL')
      home.oldServer = home.server
      home.offline.add(home.server)
      promoteSpare(home)
    },
  }),

  /** The owner follows the remedies, without the disks and machines that are absent. */
  repair: {
    weight: (home) =>
      home.trouble.faults > 1 ? 1 : isAfter(home, /^(restore:system|rot|clone)/) ? 0.15 : 0.4,
    variants: ({ trouble }) => when(trouble.isNew),
    run: repair,
  },

  return: {
    weight: ({ trouble }) => (trouble.isNew ? 0.03 : 0.6),
    variants: (home) => when(home.absent.length > 0),
    run: bringBack,
  },
}
