/** The steps in which something goes wrong, and those in which the owner deals with it. */
import type { Household } from './household.js'
import type { Disk } from './machine.js'
import { repair } from './owner.js'
import { promoteSpare } from './recovery.js'
import { type Step, when } from './step.js'

/** Maximum number of faults before the drive is healthy again. */
const FAULTS_MAX = 3

const namesOf = (disks: readonly Disk[]) => disks.map(({ name }) => name)
const combine = (names: readonly string[], options: readonly string[]) =>
  names.flatMap((name) => options.map((option) => (option ? `${name},${option}` : name)))

const isJustRestored = ({ history }: Household) => history.at(-1)?.startsWith('restore:system')

/** Completes a fault. A second fault is likely to follow before the owner reacts to the first. */
function fault({ weight, variants, run }: Step): Step {
  return {
    weight(home) {
      const { faults, isNew } = home.trouble
      return weight(home) * (faults === 0 ? 1 : faults === 1 && isNew ? 1.5 : 0.15)
    },
    variants(home) {
      const { server, trouble, oldServer } = home
      return server.isUpdated && !oldServer && trouble.faults < FAULTS_MAX ? variants(home) : []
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

/** Reconnects all disks and machines that still exist, and repairs the drive. */
export async function bringBack(home: Household): Promise<void> {
  home.replug()
  home.offline.clear()
  await repair(home)
}

export const FAULT_STEPS: Record<string, Step> = {
  unplug: fault({
    weight: (home) => (isJustRestored(home) ? 0.66 : 0.08),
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
    weight: () => 0.08,
    variants: ({ server }) => combine(namesOf(server.plugged), ['replace', 'replace', 'retire']),
    async run(home, variant) {
      const [name = '', remedy] = variant.split(',')
      const disk = home.disk(name)
      disk.fail()
      home.removeDisk(disk)
      home.ledger.lose(disk.medium)
      home.trouble.replacesDisks = remedy === 'replace'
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
    weight: ({ history }) => (history.at(-1) === 'write' ? 0.9 : 0.08),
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
    weight: (home) => (home.trouble.faults > 1 ? 1 : isJustRestored(home) ? 0.2 : 0.4),
    variants: ({ trouble }) => when(trouble.isNew),
    run: repair,
  },

  return: {
    weight: ({ trouble }) => (trouble.isNew ? 0.03 : 0.6),
    variants: (home) => when(home.absent.length > 0),
    run: bringBack,
  },
}
