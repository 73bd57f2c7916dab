/** The steps in which the owner sets up or changes a healthy drive. */
import { join } from 'node:path'
import { tempDir } from '../support/temp.js'
import { writeFiles } from './file-steps.js'
import type { Household } from './household.js'
import { Disk, Machine } from './machine.js'
import { backUp, untilHealthy } from './owner.js'
import { type Step, timesDone, when } from './step.js'

const SYSTEM_DISK_MIB = 240
/** Next to three data disks, a `small` system disk stores only metadata. */
const SMALL_DISK_MIB = 165
/** A spare has space for all files. */
const SPARE_DISK_MIB = 900
const DISKS_MAX = 4

async function install(home: Household, name: string, sizeMib: number) {
  const machine = await Machine.install(name, new Disk('system', sizeMib), home.log)
  home.installed.push(machine)
  return machine
}

/** Runs a command that may only be refused for lack of space. Returns whether it was accepted. */
async function unlessFull({ server }: Household, args: string[]): Promise<boolean> {
  const { code, stdout, stderr } = await server.run(args)
  if (code === 0 || /space|can protect/.test(stderr)) return code === 0
  throw new Error(`${args.slice(0, 2).join(' ')} failed: ${stdout}${stderr}`)
}

/** After the old server has rejoined, the drive has two servers, which the model does not cover. */
const isQuiet = (home: Household) => home.isHealthy && home.oldServer === undefined

/** The first step of every life. */
export const INSTALL: Step = {
  weight: () => 1,
  variants: () => ['current', 'current', 'small', 'small'],
  async run(home, version) {
    const sizeMib = version === 'small' ? SMALL_DISK_MIB : SYSTEM_DISK_MIB
    home.server = await install(home, 'server', sizeMib)
    await writeFiles(home)
  },
}

export const SETUP_STEPS: Record<string, Step> = {
  add: {
    weight: ({ server }) => (server.disks.length === 0 ? 0.12 : 0.03),
    variants: (home) => when(isQuiet(home) && home.server.disks.length < DISKS_MAX),
    async run(home) {
      await home.server.ok(['disk', 'add', home.newDisk().folder])
      await untilHealthy(home)
    },
  },

  /** The variant is the number of data disks afterwards. */
  protect: {
    weight: () => 0.7,
    variants: (home) =>
      when(isQuiet(home) && !home.server.isProtected, ['1', '1', '2', '3', '3', '3']).filter(
        (count) => Number(count) >= home.server.disks.length,
      ),
    async run(home, count) {
      const length = Number(count) - home.server.disks.length
      const added = Array.from({ length }, () => home.newDisk())
      if (!(await unlessFull(home, ['disk', 'protect', ...added.map(({ folder }) => folder)])))
        for (const disk of added) home.removeDisk(disk)
      await untilHealthy(home)
    },
  },

  retire: {
    weight: () => 0.04,
    variants: (home) =>
      when(
        isQuiet(home),
        home.server.disks.map(({ name }) => name),
      ),
    async run(home, name) {
      const disk = home.disk(name)
      if (await unlessFull(home, ['disk', 'retire', disk.folder, '--yes'])) home.removeDisk(disk)
      await untilHealthy(home)
    },
  },

  join: {
    weight: () => 0.16,
    variants: (home) => when(isQuiet(home) && home.spare === undefined),
    async run(home) {
      const name = `desktop${timesDone(home, 'join')}`
      const spare = await install(home, name, SPARE_DISK_MIB)
      const { stdout } = await home.server.ok(['cluster', 'invite'])
      const sinceMs = Date.now()
      await spare.ok(['cluster', 'join', '--part-time', stdout.trim()])
      home.spare = spare
      await untilHealthy(home, sinceMs)
    },
  },

  backup: {
    weight: ({ vault }) => (vault === undefined ? 0.12 : 0.04),
    variants: (home) => when(isQuiet(home)),
    async run(home) {
      const { server } = home
      if (home.vault === undefined) {
        const folder = join(tempDir('dps-vault-'), 'usb')
        const { stdout } = await server.ok(['vault', 'add', 'usb', folder])
        home.vault = { folder, words: stdout, isOverflow: false }
        // A drive that is rolled back to before this step could not know of the vault.
        server.system.image = undefined
      }
      await backUp(home)
    },
  },

  overflow: {
    weight: () => 0.3,
    variants: (home) => when(isQuiet(home) && home.vault?.isOverflow === false),
    async run(home) {
      await home.server.ok(['vault', 'set', 'usb', '--overflow'])
      home.vault!.isOverflow = true
      await untilHealthy(home)
    },
  },

  /** Takes an image of each of the server's disks, while the node is running. */
  image: {
    weight: ({ server }) => (server.system.image ? 0.02 : server.disks.length > 0 ? 0.6 : 0.15),
    variants: (home) => when(isQuiet(home)),
    async run({ server, ledger, vault }) {
      const isSelfContained = server.disks.length === 0 && !vault?.isOverflow
      const versions = isSelfContained ? [...ledger.versions] : []
      for (const disk of [server.system, ...server.disks])
        disk.image = { path: disk.takeImage(), versions, isProtected: disk.isProtected }
    },
  },
}
