/** Puts files and folders at paths: stores them, commits the entries, and keeps the contents. */

import { basename, resolve as resolvePath } from 'node:path'
import {
  childController,
  DpsError,
  type EventQueue,
  type RunningOperations,
  streamEvents,
  toDpsError,
} from '../../base/index.js'
import { checkSource, chunkingOf, type PublishSource, StreamReader } from '../../ingest/index.js'
import {
  checkVersion,
  isUploadPath,
  placeOf,
  plainPath,
  policyOfNew,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import { copiesOfPut, repeatIfGone, type WriteInit } from '../../write/index.js'
import { type Destination, destinationOf, folderDestinationOf } from './paths.js'
import { PutRun, type PutRunComponents } from './put-run.js'
import { checkRoom, type Intake, type Room, type RunningPuts, roomAt, within } from './quotas.js'
import type { PutEvent, PutOptions } from './types.js'

export interface PutterComponents extends PutRunComponents {
  running: RunningOperations
  intake: Intake
  puts: RunningPuts
}

/** The work of one put. It calls `begin` after it has found the destination, with the state that it read for this. */
type Work = (
  begin: (view: View, at: Destination) => Promise<PutRun>,
  signal: AbortSignal,
) => Promise<void>

export class Putter {
  readonly #components: PutterComponents

  constructor(components: PutterComponents) {
    this.#components = components
  }

  /** Puts a file or folder that the node itself can read. */
  path(
    source: PublishSource,
    path: string,
    options: PutOptions & { recursive?: boolean },
    { signal, caller }: CallOptions,
  ): AsyncGenerator<PutEvent> {
    const work: Work = async (begin, signal) => {
      const file = await this.#checkSource(source, options.recursive)
      const name = options.name ?? basename(resolvePath(file.path))
      const view = await this.#components.metadata.read({ signal })
      const at = (file.stats.isDirectory() ? folderDestinationOf : destinationOf)(view, path, name)
      if (file.stats.isFile()) checkRoom(roomAt(view, at.place), Number(file.stats.size))
      const run = await begin(view, at)
      if (options.total) run.progress.expect([file])
      if (file.stats.isDirectory()) await run.folder(file, at)
      else await run.onlyFile(file, at)
    }
    // An unchanged file is not read if the cluster has it, and the cluster may drop it before the commit.
    return this.#events(signal, (push, signal) =>
      repeatIfGone(() => this.#run(options, push, { caller, signal }, work)),
    )
  }

  /**
   * If this node can't read the source, the hint suggests an upload, because the caller's process may
   * be able to.
   */
  async #checkSource(source: PublishSource, recursive = false) {
    try {
      return await checkSource(source, recursive, 'put')
    } catch (error) {
      const { code, message } = toDpsError(error)
      if (!['NOT_FOUND', 'PERMISSION_DENIED', 'FAILED_PRECONDITION'].includes(code)) throw error
      const options = {
        cause: error,
        reason: 'NEEDS_UPLOAD',
        hint: 'upload its bytes instead',
      } as const
      throw new DpsError(code, message, options)
    }
  }

  /** Puts a stream of unknown length. Nothing is put when the source throws. */
  stream(
    source: AsyncIterable<Uint8Array>,
    path: string,
    options: PutOptions,
    { signal, caller }: CallOptions,
  ): AsyncGenerator<PutEvent> {
    const work: Work = async (begin, signal) => {
      let room: Room | undefined
      let isOver = false
      const count = this.#components.puts.counter()
      const { intake } = this.#components
      const { link, version } = options
      const check = (sizeBytes: number, moreBytes: number) => {
        if (room === undefined || isOver) return
        checkRoom(room, sizeBytes)
        count(room, sizeBytes)
        intake.take({ ...room, link }, moreBytes)
      }
      const reader = new StreamReader(within(source, check))
      try {
        const view = await this.#components.metadata.read({
          signal,
          stale: options.hasRead ?? false,
        })
        const at = options.exactly
          ? { place: placeOf(path), path: plainPath(path) }
          : destinationOf(view, path, options.name ?? '')
        // The commit checks it again. A stale replica may not have the version yet.
        if (version !== undefined && !options.hasRead) checkVersion(view, at.place, version)
        room = roomAt(view, at.place, { isPart: isUploadPath(at.path), caller })
        intake.takeWrite({ ...room, link })
        const run = await begin(view, at)
        await run.onlyStream(reader, at)
      } finally {
        isOver = true
        if (room !== undefined) count(room, 0)
        await reader.close()
      }
    }
    return this.#events(signal, (push, signal) =>
      this.#run(options, push, { caller, signal }, work),
    )
  }

  #events(
    signal: AbortSignal | undefined,
    run: (push: EventQueue<PutEvent>['push'], signal: AbortSignal) => Promise<void>,
  ): AsyncGenerator<PutEvent> {
    return streamEvents<PutEvent>(run, signal, this.#components.running)
  }

  async #run(
    options: PutOptions,
    push: EventQueue<PutEvent>['push'],
    { caller, signal }: Omit<WriteInit, 'wanted'>,
    work: Work,
  ): Promise<void> {
    const chunking = chunkingOf(options)
    const controller = childController(signal)
    let run: PutRun | undefined
    try {
      await work(async (view, at) => {
        const policy = policyOfNew(view, at.place, options.policy)
        const stop = (reason: unknown) => controller.abort(reason)
        const init = { options, chunking, push, caller, wanted: copiesOfPut(view, policy) }
        run = await PutRun.begin(this.#components, { ...init, signal: controller.signal, stop })
        return run
      }, controller.signal)
      await run?.end()
    } finally {
      run?.close()
      await this.#components.known.flush()
      controller.dispose()
    }
  }
}
