/** Publishes content: stores, pins and announces it. */
import { basename, resolve as resolvePath } from 'node:path'
import type { CID } from 'multiformats/cid'
import {
  batches,
  checkNameLabel,
  DpsError,
  type RunningOperations,
  streamEvents,
  toDpsError,
} from '../base/index.js'
import { compareNames, eachOnce, readableName, treeBlocks } from '../content/index.js'
import {
  checkSource,
  chunkingOf,
  type PublishEvent,
  type PublishOptions,
  type PublishSource,
  StreamReader,
} from '../ingest/index.js'
import type { NewDirectoryEntry } from '../read/index.js'
import type { Lease, References } from '../store/index.js'
import { checkFriends } from './copies/chosen-peers.js'
import { PublishRun, type PublishRunComponents, type Push } from './publish-run.js'
import { storedBlocks } from './stored-blocks.js'

/**
 * How long, in milliseconds, the chunks of an interrupted publish are kept so that it can resume.
 * The time counts from the last chunk stored.
 */
const LEASE_TTL_MS = 24 * 3600 * 1000
const LOOKUP_BLOCKS = 512
const PURPOSE = 'publish'

export interface PublisherComponents extends PublishRunComponents {
  references: Pick<References, 'pin' | 'share' | 'endSharesOf' | 'openLease' | 'suspendedLeases'>
  running: RunningOperations
}

type Work = (run: PublishRun, signal: AbortSignal) => Promise<void>

/**
 * Starts publishes and manages their leases, so that an interrupted publish of local paths can
 * resume.
 */
export class Publisher {
  readonly #components: PublisherComponents

  constructor(components: PublisherComponents) {
    this.#components = components
  }

  /** Publishes files and folders that the node can read directly. Each source becomes a root. */
  paths(
    sources: readonly PublishSource[],
    options: PublishOptions & { recursive?: boolean },
    signal?: AbortSignal,
  ): AsyncGenerator<PublishEvent> {
    const work = async (run: PublishRun) => {
      if (options.label !== undefined && sources.length !== 1)
        throw new DpsError('INVALID_ARGUMENT', 'a label names exactly one file or folder')
      const opened = []
      for (const source of sources) opened.push(await checkSource(source, options.recursive))
      if (options.total) run.expect(opened)
      for (const file of opened) {
        const name = basename(resolvePath(file.path))
        const isFolder = file.stats.isDirectory()
        const item = isFolder ? await run.directory(file.path, name) : await run.file(file)
        await run.root(item, name)
      }
    }
    return this.#publish(options, signal, work, subjectOf(sources))
  }

  /** Publishes a stream of unknown length. */
  stream(
    source: AsyncIterable<Uint8Array>,
    options: PublishOptions,
    signal?: AbortSignal,
  ): AsyncGenerator<PublishEvent> {
    return this.#publish(options, signal, async (run, signal) => {
      const reader = new StreamReader(source)
      try {
        const ingested = await run.ingest.stream(reader, { signal })
        await run.root({ ...ingested, kind: 'file' }, options.name ?? '')
      } finally {
        await reader.close()
      }
    })
  }

  /** Publishes a directory whose entries are already stored. */
  directory(
    entries: readonly NewDirectoryEntry[],
    options: PublishOptions,
    signal?: AbortSignal,
  ): AsyncGenerator<PublishEvent> {
    return this.#publish(options, signal, async (run, signal) => {
      const sorted = [...entries].sort((a, b) => compareNames(a.name, b.name))
      await run.refuseMissing(sorted)
      const builder = run.directoryBuilder()
      for (const entry of sorted) await builder.add(entry)
      const folder = await builder.finish()
      await run.root(folder, options.name ?? '')
      if (!options.noPin && !options.onlyHash) await this.#endSharesBelow(folder.cid, signal)
    })
  }

  /** The entries were published without pins, and must not stay public after the folder's pin. */
  async #endSharesBelow(root: CID, signal: AbortSignal): Promise<void> {
    const { store, references } = this.#components
    const options = { signal, skip: eachOnce(), onUnreadable: () => {} }
    for await (const blocks of batches(
      treeBlocks(root, storedBlocks(store), options),
      LOOKUP_BLOCKS,
    ))
      await references.endSharesOf(blocks)
  }

  #publish(
    options: PublishOptions,
    signal: AbortSignal | undefined,
    work: Work,
    subject = '',
  ): AsyncGenerator<PublishEvent> {
    return streamEvents<PublishEvent>(
      (push, signal) => this.#run(options, push, signal, work, subject),
      signal,
      this.#components.running,
    )
  }

  async #run(
    options: PublishOptions,
    push: Push,
    signal: AbortSignal,
    work: Work,
    subject: string,
  ): Promise<void> {
    const { references, known } = this.#components
    const chunking = chunkingOf(options)
    checkFriends(options.friends ?? [])
    if (options.label !== undefined) {
      checkNameLabel(options.label)
      if (options.noPin || options.onlyHash || this.#components.orders === undefined)
        throw new DpsError('INVALID_ARGUMENT', 'a label needs content that is stored and pinned')
    }
    // Take a lease even if nothing will be pinned, because the garbage collector must not free what
    // a running publish has stored.
    const lease = options.onlyHash
      ? undefined
      : await references.openLease({ ttlMs: LEASE_TTL_MS, purpose: PURPOSE, subject })
    const run = new PublishRun(this.#components, { options, chunking, push, signal, lease })
    try {
      await work(run, signal)
      await run.finish()
    } catch (error) {
      run.close()
      await known.flush()
      // Keep the lease only if the publish can resume. A full disk needs the space back now, and an
      // upload can't be recognized when it is retried.
      const isResumable = subject !== '' && toDpsError(error).code !== 'RESOURCE_EXHAUSTED'
      await (isResumable ? lease?.suspend() : lease?.release())
      throw error
    }
    try {
      await known.flush()
      if (lease !== undefined) await this.#release(lease, subject)
    } finally {
      run.close()
    }
  }

  /**
   * Releases a publish's lease. Also releases the leases of earlier interrupted publishes of the
   * same paths, because this publish has now pinned their data.
   */
  async #release(lease: Lease, subject: string): Promise<void> {
    for (const left of this.#components.references.suspendedLeases()) {
      if (subject !== '' && left.purpose === PURPOSE && left.subject === subject) {
        await left.release()
      }
    }
    await lease.release()
  }
}

/**
 * Returns the subject of a publish's lease. `gc` displays it, and a later publish of the same paths
 * uses it to find the lease. It includes only the first path, because there can be thousands.
 */
function subjectOf(sources: readonly PublishSource[]): string {
  const first = readableName(resolvePath(sources[0]?.path ?? ''))
  return sources.length > 1 ? `${first} and ${sources.length - 1} more` : first
}
