/**
 * Assembles the local storage of a node: the chunks on its disks, and the references that determine
 * which chunks to keep. It does not depend on any other node.
 */
import { type Part, systemClock } from '../base/index.js'
import { HashPool } from '../content/index.js'
import { KnownFiles } from '../ingest/index.js'
import { DiskErrors, Disks, References, releaseBallast } from '../store/index.js'
import { type Environment, tableOf } from './environment.js'

export type Storage = ReturnType<typeof storageOf>

/**
 * Creates the disks, chunk store, references and hashing pool of a node.
 * @param isOnline whether other nodes may request chunks
 */
export function storageOf(environment: Environment, { isOnline }: { isOnline: boolean }) {
  const { settings, peerId, dir, meta, clock, log, metrics } = environment
  const errors = new DiskErrors({
    table: tableOf(environment, 'disk-errors'),
    clock: systemClock,
    log,
  })
  // A command that uses a stopped node's data directory serves nobody else, and should start quickly.
  const spawn = settings.offline ? undefined : settings.spawnDiskMember
  const disks = new Disks(
    { log, metrics, errors, spawn, ...(settings.reportsDamage && { onCorruption: () => {} }) },
    {
      paths: dir.paths,
      peerId,
      capacityBytes: settings.store.capacityBytes,
      reserveBytes: settings.store.reserveBytes < 0 ? undefined : settings.store.reserveBytes,
      repair: settings.repair,
      acceptsLoss: settings.acceptsLoss,
    },
  )
  environment.corruptTables.follow((path) => disks.noteCorruptTable(path))
  const store = disks.chunks
  const hasAllDisks = () => disks.areReadable
  const references = new References({ meta, store, hasAllDisks, clock, log }, { serves: isOnline })
  const hashes = new HashPool()
  const known = new KnownFiles({ meta, store })
  const hashing: Part = { serviceId: 'hashes', stop: async () => hashes.close() }
  const watching: Part = {
    serviceId: 'disks',
    // After a disk is lost, any placed object may be incomplete.
    start: async () => disks.watch(() => references.incomplete.addAll(references.placed())),
  }
  const parts: Part[] = [references, hashing, ...(settings.offline ? [] : [watching])]
  return {
    freeUpSpace: (neededBytes: number) => releaseBallast(dir.paths.disk, neededBytes),
    /**
     * Returns the folders that contain this node's data: the data directory and all disks that are
     * mounted.
     */
    async folders(): Promise<string[]> {
      const present = (await disks.list()).filter(({ state }) => state !== 'missing')
      return [settings.dataDir, ...present.map(({ path }) => path)]
    },
    disks,
    errors,
    store,
    references,
    hashes,
    known,
    parts,
  }
}
