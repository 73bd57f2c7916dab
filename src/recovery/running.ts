/** The parts of a recovery that run in a node. They cover all protected disks of its machine. */
import { type AbortOptions, RunningOperations, streamEvents } from '../base/index.js'
import type { ProblemList } from '../healing/index.js'
import { isListed } from '../health/index.js'
import { fanOut, fanOutStream, type ProtectedDisks } from '../machine/index.js'
import type { Cluster, StateReader } from '../metadata/index.js'
import type { RecoveryFacts } from './facts.js'
import { type ImportComponents, type ImportedFile, importNewer } from './import-newer.js'
import { inspectDrive } from './inspect.js'
import type { KeptBranches, KeptNewerFiles } from './kept-branches.js'
import { eachBranchOf, type Sources } from './sources.js'

export interface RunningRecoveryComponents extends ImportComponents {
  metadata: StateReader
  cluster: Pick<Cluster, 'inspect' | 'brief'>
  keptBranches: Pick<KeptBranches, 'review' | 'import' | 'discard' | 'known'>
  protectedDisks: Pick<ProtectedDisks, 'identities' | 'connections' | 'settled'>
  problems: Pick<ProblemList, 'current'>
}

/** A disk takes a few seconds to find out that other members don't respond. */
const PROBES = { idleMs: 10_000, probeMs: 10_000, attempts: 1 }

/** Gathers the facts about a running node, and imports the files that its drive is missing. */
export class RunningRecovery {
  readonly #components: RunningRecoveryComponents
  readonly #dataDir: string

  constructor(components: RunningRecoveryComponents, { dataDir }: { dataDir: string }) {
    this.#components = components
    this.#dataDir = dataDir
  }

  /** Returns the facts for a recovery, after waiting for disks that are starting or rejoining. */
  async inspect(given: Sources, options: AbortOptions = {}): Promise<RecoveryFacts> {
    const { cluster, metadata, keptBranches, protectedDisks, problems } = this.#components
    await protectedDisks.settled(options)
    const membership = await cluster.inspect(options)
    const view = await metadata.read({ ...options, stale: true }).catch(() => undefined)
    const { own, sources } = await inspectDrive(membership, view, this.#unused(given), options)
    const hasLeader = cluster.brief().leader !== undefined
    const { own: kept, members } = await fanOut(
      await protectedDisks.connections(options),
      {
        own: async (call) =>
          hasLeader
            ? keptBranches.review(call).catch(() => keptBranches.known())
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
      ...{ dataDir: this.#dataDir, isRunning: true, own, sources, disks },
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
    return this.#components.keptBranches.review({ signal })
  }

  /**
   * Imports or discards the files that this machine has kept, and imports those in the sources.
   * Yields the outcome for each file. A file that one disk fails to import may still come from the
   * next.
   */
  importNewer(
    request: { sources: Sources; into?: string | undefined; discard?: boolean },
    options: AbortOptions = {},
  ): AsyncGenerator<ImportedFile> {
    const { keptBranches, protectedDisks } = this.#components
    const { into, discard = false } = request
    return streamEvents<ImportedFile>(
      async (push, signal) => {
        const call = { signal, into, onFile: push }
        // The disks hold the data of the files that the host has kept, so they must have rejoined.
        await protectedDisks.settled(call)
        await (discard ? keptBranches.discard(call) : keptBranches.import(call))
        // They take turns, because most of their files are the same.
        for (const disk of await protectedDisks.connections(call)) {
          if ('failure' in disk) continue
          const files = fanOutStream<ImportedFile>(
            [disk],
            {
              own: async function* () {},
              member: (client, each) =>
                client.recovery.importNewer({ into: into ?? '', discard }, each),
            },
            { signal },
          )
          for await (const each of files) {
            await push(
              'value' in each
                ? each.value
                : { path: each.path, sizeBytes: 0, failure: each.reason },
            )
          }
        }
        await eachBranchOf(
          this.#unused(request.sources),
          (branch) => importNewer(this.#components, branch, { ...call, includesLost: true }),
          call,
        )
      },
      options.signal,
      new RunningOperations(),
    )
  }

  /** Omits the folders that this node is running on. */
  #unused(sources: Sources): Sources {
    const inUse = this.#components.protectedDisks
      .identities()
      .flatMap(({ path, failure }) => (failure === undefined ? path : []))
    const folders = sources.folders.filter((path) => ![this.#dataDir, ...inUse].includes(path))
    return { ...sources, folders }
  }
}
