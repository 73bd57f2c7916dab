/** The parts of a recovery that run in a node. They cover all protected disks of its machine. */
import { type AbortOptions, RunningOperations, streamEvents } from '../base/index.js'
import type { CopiesService, Policies, ProblemList } from '../healing/index.js'
import { isListed } from '../health/index.js'
import type { KeptScratch } from '../localfs/index.js'
import {
  type Cluster,
  copiesCount,
  type FileId,
  type MembershipFacts,
  type View,
} from '../metadata/index.js'
import {
  type FanOutCall,
  fanOut,
  fanOutStream,
  type ProtectedDisks,
} from '../protected-disks/index.js'
import { absentDisks, DataDir } from '../store/index.js'
import type { Writes } from '../write/index.js'
import { CombinedReader, type SourceData } from './combined-reader.js'
import type { RecoveryFacts, SourceFacts } from './facts.js'
import {
  type ImportComponents,
  type ImportedFile,
  type ImportNewerOptions,
  importNewer,
} from './import-newer.js'
import { addedDisksInUse, ownFactsOf } from './inspect.js'
import type { KeptBranches, KeptNewerFiles } from './kept-branches.js'
import { branchesIn, inspectSources, type Sources, withSourceData } from './sources.js'
import { type DamagedDrive, type RestoredFile, restoreUnreadable } from './unreadable-files.js'

export interface RunningRecoveryComponents extends ImportComponents {
  cluster: Pick<Cluster, 'inspect' | 'brief'>
  keptBranches: Pick<KeptBranches, 'list' | 'import' | 'discard' | 'known'>
  protectedDisks: Pick<ProtectedDisks, 'identities' | 'connections' | 'settled'>
  problems: Pick<ProblemList, 'current'>
  copies: Pick<CopiesService, 'reliableMembers'>
  policies: Pick<Policies, 'freeBytes'>
  store: DamagedDrive['store']
  network: DamagedDrive['network']
  writes: Pick<Writes, 'begin'>
  vaultTables: KeptScratch
  /** Measures this node's disks again. */
  renewReport(): Promise<unknown>
  noteRecovery(options: AbortOptions): Promise<void>
}

interface ImportRequest {
  sources: Sources
  into?: string | undefined
  discard?: boolean
}

/** A disk gets a second attempt, because a busy one may have closed its idle connection. */
const ATTEMPTS = 2
const HEARTBEAT_MS = 5_000
/** A disk takes a few seconds to find out that other members don't respond. */
const PROBES = { idleMs: 10_000, probeMs: 10_000, attempts: 1 }

/** Gathers the facts about a running node, and brings back the files that its drive is missing. */
export class RunningRecovery {
  readonly #components: RunningRecoveryComponents
  readonly #dataDir: string
  /** Why a recovery is waiting for a vault's store, or empty if none is. */
  notice = ''

  constructor(components: RunningRecoveryComponents, { dataDir }: { dataDir: string }) {
    this.#components = components
    this.#dataDir = dataDir
  }

  /** Says that a recovery is taking its steps, so that they cause no notifications. */
  noteRecovery(options: AbortOptions = {}): Promise<void> {
    this.#components.vaultTables.renew()
    return this.#components.noteRecovery(options)
  }

  /** Returns the facts for a recovery, after waiting for disks that are starting or rejoining. */
  async inspect(given: Sources, options: AbortOptions = {}): Promise<RecoveryFacts> {
    const { cluster, metadata, keptBranches, protectedDisks, problems, policies } = this.#components
    await protectedDisks.settled(options)
    // A disk may just have been added, because the last plan asked for more space.
    await this.#components.renewReport()
    const membership = await cluster.inspect(options)
    const view = await metadata.read({ ...options, stale: true }).catch(() => undefined)
    const own = ownFactsOf(membership, view)
    const drive = view && {
      ...{ branch: { view }, facts: own, inUse: await addedDisksInUse(this.#dataDir) },
      data: async (sources: readonly SourceFacts[]) => this.#dataOf(view, membership, sources),
    }
    const { sources, unreadable } = await inspectSources(this.#prepared(given), drive, options)
    const hasLeader = cluster.brief().leader !== undefined
    const { own: kept, members } = await fanOut(
      await protectedDisks.connections(options),
      {
        own: async (call) =>
          hasLeader
            ? keptBranches.list(call).catch(() => keptBranches.known())
            : keptBranches.known(),
        member: async (client, call): Promise<RecoveryFacts> =>
          JSON.parse((await client.recovery.inspectRecovery({}, call)).json),
      },
      { ...options, probes: PROBES },
    )
    const disks = protectedDisks.identities().map((disk) => {
      const { others = [] } = members.find((each) => each.disk === disk.path)?.value.own ?? {}
      const hasDrive = !disk.failure && others.some(({ peerId }) => peerId === own.peerId)
      return { ...disk, hasDrive }
    })
    return {
      ...{ dataDir: this.#dataDir, isRunning: true, own, sources, disks, unreadable },
      freeBytes: view && hasLeader ? policies.freeBytes(view) : undefined,
      absentDisks: await absentDisks(DataDir.pathsOf(this.#dataDir)),
      kept: [{ disk: '', value: { kept } }, ...members].flatMap(({ disk, value }) =>
        value.kept.map((files) => ({ ...files, disk })),
      ),
      problems: problems
        .current()
        .filter(isListed)
        .map(({ code, message, hint }) => ({ code, message, hint })),
    }
  }

  /** Returns the newer files that the host has kept. */
  kept({ signal }: AbortOptions = {}): Promise<KeptNewerFiles[]> {
    return this.#components.keptBranches.list({ signal })
  }

  /**
   * Imports or discards the files that this machine has kept, and imports those in the sources.
   * Yields the outcome for each file. A file that one disk fails to import may still come from the
   * next.
   */
  importNewer(request: ImportRequest, options: AbortOptions = {}): AsyncGenerator<ImportedFile> {
    return withHeartbeats(
      (onFile, signal) => this.#import(request, { signal, into: request.into, onFile }),
      options,
    )
  }

  /**
   * Restores the drive's unreadable files from the sources, and yields the outcome for each one
   * that they can complete.
   */
  restoreFiles(given: Sources, options: AbortOptions = {}): AsyncGenerator<RestoredFile> {
    const { cluster, metadata, protectedDisks, writes } = this.#components
    const read = (call: AbortOptions) => metadata.read(call)
    return withHeartbeats(async (onFile, signal) => {
      await protectedDisks.settled({ signal })
      const restore = async (sources: readonly SourceData[], described: readonly SourceFacts[]) => {
        const drive = this.#dataOf(
          await read({ signal }),
          await cluster.inspect({ signal }),
          described,
        )
        await restoreUnreadable({ writes, read }, drive, sources, { onFile, signal })
      }
      await withSourceData(await this.#notInUse(given), restore, { signal })
    }, options)
  }

  #dataOf(view: View, { others }: MembershipFacts, sources: readonly SourceFacts[]): DamagedDrive {
    const { copies, store, network } = this.#components
    const reliable = copies.reliableMembers()
    // The state shows only after a while that a member is offline.
    for (const { peerId, response } of others)
      if (response.kind === 'silent') reliable.delete(peerId)
    // If a source is a copy of a member, that member may be an outdated clone.
    for (const { peerId } of sources) reliable.delete(peerId ?? '')
    const isSafe = (fileId: FileId) => copiesCount(view, fileId, (each) => reliable.has(each)) > 0
    return { view, store, network, isSafe }
  }

  async #import({ sources, discard = false }: ImportRequest, call: ImportNewerOptions) {
    const { keptBranches, protectedDisks } = this.#components
    const { into = '', signal, onFile } = call
    // The disks hold the data of the files that the host has kept, so they must have rejoined.
    await protectedDisks.settled(call)
    await (discard ? keptBranches.discard(call) : keptBranches.import(call))
    const ofDisk: FanOutCall<AsyncIterable<ImportedFile>> = {
      own: async function* () {},
      member: (client, each) => client.recovery.importNewer({ into, discard }, each),
    }
    // They take turns, because most of their files are the same.
    for (const disk of await protectedDisks.connections(call)) {
      // A missing disk raises the problem again when it returns.
      if ('failure' in disk && disk.failure.code === 'NOT_FOUND') continue
      let failure: string | undefined
      for (let attempt = 0; attempt < ATTEMPTS && (attempt === 0 || failure); attempt++) {
        failure = undefined
        for await (const each of fanOutStream([disk], ofDisk, { signal })) {
          if ('value' in each) await onFile(each.value)
          else failure = each.reason
        }
      }
      if (failure !== undefined) await onFile({ path: disk.path, sizeBytes: 0, failure })
    }
    const { metadata, store, network } = this.#components
    const importAll = async (data: readonly SourceData[]) => {
      // The drive's own disks may have chunks of these files, if only its data directory is older.
      const drive = { view: await metadata.read(call), store, network }
      const reader = new CombinedReader(drive, data, { signal })
      for await (const branch of branchesIn(data, { signal }))
        await importNewer(this.#components, { ...branch, open: (cid) => reader.open(cid) }, call)
    }
    await withSourceData(await this.#notInUse(sources), importAll, { signal })
  }

  /** Omits all folders whose chunks this node or its disk members have open. */
  async #notInUse(sources: Sources): Promise<Sources> {
    const { folders, ...others } = this.#prepared(sources)
    const added = await addedDisksInUse(this.#dataDir)
    return { ...others, folders: folders.filter((path) => !added.includes(path)) }
  }

  /** Omits the folders that this node is running on, and prepares the vault for a long job. */
  #prepared(sources: Sources): Sources {
    const inUse = this.#components.protectedDisks
      .identities()
      .flatMap(({ path, failure }) => (failure === undefined ? path : []))
    const folders = sources.folders.filter((path) => ![this.#dataDir, ...inUse].includes(path))
    const onWait = (notice: string) => {
      this.notice = notice
    }
    const tables = this.#components.vaultTables
    return { folders, vault: sources.vault && { ...sources.vault, onWait, tables } }
  }
}

/** Streams the outcomes of `work`, with empty ones while it compares or scans large states. */
function withHeartbeats<T extends { path: string; sizeBytes: number }>(
  work: (push: (file: T) => unknown, signal: AbortSignal) => Promise<void>,
  { signal }: AbortOptions,
): AsyncGenerator<T> {
  const beating = async (push: (file: T) => unknown, signal: AbortSignal) => {
    const heartbeat = setInterval(() => push({ path: '', sizeBytes: 0 } as T), HEARTBEAT_MS)
    await work(push, signal).finally(() => clearInterval(heartbeat))
  }
  return streamEvents<T>(beating, signal, new RunningOperations())
}
