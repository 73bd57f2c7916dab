/**
 * The API methods about "this node" that cover all disks of the machine. Each one runs on the host
 * and on the member of every protected disk, and merges the results. A disk that a result does not
 * cover is listed in its `skippedDisks`.
 */

import type { CID } from 'multiformats/cid'
import type {
  CollectRequest,
  ScrubStatus,
  SkippedDisk,
  SpaceUse,
  StatusResponse,
} from '../../api-protocol/index.js'
import { toDpsError } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import { assumesAllWork, type CollectEvent, total, type VerifyEvent } from '../../healing/index.js'
import {
  type DiskResult,
  type FanOutCall,
  fanOut,
  fanOutStream,
  isUnreadable,
} from '../../protected-disks/index.js'
import { healthFor } from '../access/visible-problems.js'
import type {
  CallOptions,
  ContentVerifier,
  DiskControl,
  DiskStatus,
  ExtentCompactor,
  GarbageCollector,
  NodeControl,
  ScrubControl,
} from '../services.js'
import type { ApiCall } from './api-call.js'
import { map } from './progress.js'

const UNCHECKED = 'A disk is not responding, so some files may have no redundancy'

export interface WholeMachineComponents {
  node: Pick<NodeControl, 'status' | 'swarmContribution' | 'diagnose' | 'workers'>
  disks: Pick<DiskControl, 'list' | 'connections'>
  verifier: ContentVerifier
  collector: GarbageCollector
  compactor?: ExtentCompactor
  scrubber: ScrubControl
}

type Skipped = { skippedDisks: SkippedDisk[] }
type Summary<Event> = Extract<Event, { type: 'summary' }> & Partial<Skipped>

/** Rate of the progress events that members send. They also show that a member is alive. */
const PROGRESS_HZ = 5

/** Implements the methods whose scope is the machine. */
export class WholeMachine {
  readonly #components: WholeMachineComponents

  constructor(components: WholeMachineComponents) {
    this.#components = components
  }

  /** Returns the status, with the totals of all disks. A limited caller gets no totals. */
  async status({ options, scope, principal }: ApiCall) {
    const { node } = this.#components
    const ownStatus = async (call: CallOptions) => {
      const status = await node.status({ ...call, scope })
      return { ...status, health: healthFor(principal, status.health) }
    }
    if (scope !== undefined) return await ownStatus(options)
    const { own, members, skippedDisks } = await this.#ask(options, {
      own: ownStatus,
      member: (client, call) => client.node.status({}, call),
    })
    const all = [own, ...members.map(({ value }) => value)]
    const contents = all.flatMap(({ content }) => content ?? [])
    const spaces = all.flatMap(({ space }): SpaceUse[] => (space ? [space] : []))
    const skipped = await this.#withUnreadable(skippedDisks, members, options)
    const health = own.online ? own.health : withProblemsOf(members, own.health)
    // The cluster needs some seconds to notice what this call has just seen.
    const isOutdated = skipped.length > 0 && assumesAllWork(health.summary ?? '')
    return {
      ...own,
      ...(own.content && { content: sumOf(contents, ['files', 'chunks', 'bytes']) }),
      // The total is absent until every working disk has been measured.
      ...(own.space && {
        space:
          spaces.length < contents.length
            ? undefined
            : sumOf(spaces, Object.keys(own.space) as (keyof SpaceUse)[]),
        spaceAgeMs: Math.max(...all.map(({ spaceAgeMs = 0 }) => spaceAgeMs)),
      }),
      disks: withUsage(own.disks, members),
      health: isOutdated ? { ...health, failuresTolerated: undefined, summary: UNCHECKED } : health,
      skippedDisks: skipped,
    }
  }

  /** Lists the disks of the machine. */
  async listDisks(options: CallOptions) {
    const { own, members, skippedDisks } = await this.#ask(options, {
      own: (call) => this.#components.disks.list(call),
      member: (client, call) => client.disks.listDisks({}, call),
    })
    return {
      disks: withUsage(own, members),
      skippedDisks: await this.#withUnreadable(skippedDisks, members, options),
    }
  }

  /** Returns what the machine has stored, served and proven for other members. */
  async contribution(options: CallOptions) {
    const { own, members, skippedDisks } = await this.#ask(options, {
      own: (call) => this.#components.node.swarmContribution(call),
      member: (client, call) => client.node.swarmContribution({}, call),
    })
    const all = [own, ...members.map(({ value }) => value)]
    return { ...sumOf(all, ['storedBytes', 'servedBytes', 'provenRanges']), skippedDisks }
  }

  /** Lists the background workers of the host, followed by those of each disk. */
  async workers(options: CallOptions) {
    const { own, members, skippedDisks } = await this.#ask(options, {
      own: (call) => this.#components.node.workers(call),
      member: (client, call) => client.node.listWorkers({}, call),
    })
    const ofDisks = members.flatMap(({ disk, value }) =>
      value.workers.map((worker) => ({ ...worker, disk })),
    )
    return { workers: [...own, ...ofDisks], skippedDisks }
  }

  /** Returns the host's diagnostics as JSON, with those of each disk under `protectedDisks`. */
  async diagnose(options: CallOptions) {
    const { own, members, skippedDisks } = await this.#ask(options, {
      own: (call) => this.#components.node.diagnose(call),
      member: (client, call) => client.node.diagnose({}, call),
    })
    const protectedDisks = members.map(({ disk, value }) => ({ disk, ...JSON.parse(value.json) }))
    const report = members.length === 0 ? own : { ...(own as object), protectedDisks }
    return { json: JSON.stringify(report), skippedDisks }
  }

  /**
   * Returns the status of the scrub, which is only as far as its slowest disk.
   * @param paused pauses or resumes the scrub first
   */
  async scrubStatus({ paused, ...options }: CallOptions & { paused?: boolean }) {
    const { scrubber } = this.#components
    const { own, members, skippedDisks } = await this.#ask(options, {
      own: async () => {
        if (paused !== undefined) await scrubber.setPaused(paused)
        return scrubber.status()
      },
      member: ({ durability }, call): Promise<ScrubStatus> =>
        paused === undefined
          ? durability.scrubStatus({}, call)
          : durability.pauseScrub({ paused }, call),
    })
    const all = [own, ...members.map(({ value }) => value)]
    // A system disk that stores no files would never show any progress.
    const reading = members.length > 0 && own.checked === 0 ? all.slice(1) : all
    const endedMs = Math.min(...all.map(({ lastEndedMs = 0 }) => lastEndedMs))
    return {
      ...own,
      ...sumOf(all, ['checked', 'damaged']),
      state: all.some(({ state }) => state === 'paused') ? ('paused' as const) : own.state,
      startedMs: Math.min(...all.map(({ startedMs }) => startedMs)),
      done: Math.min(...reading.map(({ done }) => done)),
      lastEndedMs: endedMs || undefined,
      damagedDisks: [
        ...own.damagedDisks,
        ...members.flatMap(({ disk: path, value }) =>
          value.damagedDisks.map((each) => ({ ...each, path })),
        ),
      ],
      skippedDisks,
    }
  }

  /** Verifies all disks at once, or only what they store of `cid`. */
  verify({ cid, repair, ...options }: CallOptions & { cid?: CID; repair: boolean }) {
    const scope = cid === undefined ? { checksMetadata: true } : { cid }
    const request = { cid: cid === undefined ? '' : formatCid(cid), repair }
    return this.#check(options, {
      own: (call) => this.#components.verifier.verify({ ...scope, repair, ...call }),
      member: (client, call) =>
        fromMember(client.content.verify({ ...request, progressHz: PROGRESS_HZ }, call)),
    })
  }

  /** Scrubs all disks at once. */
  scrub(options: CallOptions) {
    return this.#check(options, {
      own: (call) => this.#components.scrubber.run(call),
      member: (client, call) =>
        fromMember(client.durability.runScrub({ progressHz: PROGRESS_HZ }, call)),
    })
  }

  /**
   * Collects the garbage of all disks at once. It then compacts the extents that contain removed
   * files, and collects their old form.
   */
  async *collect({ dryRun, former, all }: CollectRequest, options: CallOptions) {
    const { compactor } = this.#components
    const summaries: Summary<CollectEvent>[] = []
    const collect = (request: Partial<CollectRequest>) =>
      this.#merge<CollectEvent>(options, {
        own: (call) => this.#components.collector.collect({ ...request, ...call }),
        member: (client, call) => fromMember(client.content.collect(request, call)),
      })
    let last = yield* collect({ dryRun, former, all })
    let compaction = { compactedBytes: 0, failure: '' }
    summaries.push(...last.summaries)
    // Where space is short, each collection may free the space for the next compaction.
    for (let isDone = dryRun; compactor !== undefined && !isDone; ) {
      const { compactedBytes, failure } = yield* compacting(compactor, options)
      compaction = { compactedBytes: compaction.compactedBytes + compactedBytes, failure }
      if (compactedBytes === 0) break
      last = yield* collect({})
      summaries.push(...last.summaries)
      isDone = failure === ''
    }
    yield {
      type: 'summary' as const,
      ...sumOf(summaries, ['chunks', 'bytes', 'reclaimedBytes', 'formerContents']),
      compactedBytes: compaction.compactedBytes,
      compactionFailure: compaction.failure,
      uncompactedBytes: compactor?.reclaimableBytes() ?? 0,
      leased: last.summaries.flatMap(({ leased }) => leased),
      skippedDisks: last.skippedDisks,
    }
  }

  async #ask<Own, Member>(options: CallOptions, call: Parameters<typeof fanOut<Own, Member>>[1]) {
    return await fanOut(await this.#components.disks.connections(options), call, options)
  }

  async *#check(options: CallOptions, call: FanOutCall<AsyncIterable<VerifyEvent>>) {
    // The events are counted, because a disk that fails later sends no summary.
    const found = { damaged: 0, repaired: 0 }
    const { summaries, skippedDisks } = yield* this.#merge(options, call, (event) => {
      if (event.type !== 'damaged') return
      found.damaged++
      if (event.repaired) found.repaired++
    })
    yield {
      type: 'summary' as const,
      ...sumOf(summaries, ['checked', 'pending']),
      ...found,
      skippedDisks,
    }
  }

  /**
   * Yields the total progress of all disks, and their other events with the disk's path. Returns
   * their summaries.
   */
  async *#merge<Event extends VerifyEvent | CollectEvent>(
    options: CallOptions,
    call: FanOutCall<AsyncIterable<Event>>,
    onEvent?: (event: Event) => void,
  ) {
    const disks = await this.#components.disks.connections(options)
    const progress = new Map<string, { checked: number; total: number; bytes?: number }>()
    const summaries: DiskResult<Summary<Event>>[] = []
    const failed: SkippedDisk[] = []
    try {
      for await (const each of fanOutStream(disks, call, options)) {
        if (!('value' in each)) {
          failed.push(each)
          continue
        }
        const { disk, value } = each
        onEvent?.(value)
        if (value.type === 'summary') summaries.push({ disk, value: value as Summary<Event> })
        else if (value.type === 'progress') {
          progress.set(disk, value)
          yield { ...value, ...sumOf([...progress.values()], ['checked', 'total', 'bytes']) }
        } else yield { ...value, disk }
      }
    } catch (error) {
      // The host's error must not hide what the disks have found or deleted.
      if (summaries.length === 0 || options.signal?.aborted) throw error
      const { message: reason, hint = '' } = toDpsError(error)
      const [own] = await this.#components.disks.list(options)
      failed.unshift({ path: own!.path, reason, hint })
    }
    const members = summaries.filter(({ disk }) => disk !== '')
    return {
      summaries: summaries.map(({ value }) => value),
      skippedDisks: await this.#withUnreadable(failed, members, options),
    }
  }

  /** Adds the disks whose process has responded, but can't read them. */
  async #withUnreadable(
    skipped: readonly SkippedDisk[],
    members: readonly DiskResult<Partial<Skipped>>[],
    options: CallOptions,
  ): Promise<SkippedDisk[]> {
    const ofMembers = members.flatMap(({ disk, value: { skippedDisks = [] } }) =>
      skippedDisks.map((each) => ({ ...each, path: disk })),
    )
    const called = [...skipped.map(({ path }) => path), ...members.map(({ disk }) => disk)]
    const ofHost = (await this.#components.disks.list(options))
      .filter((disk) => isUnreadable(disk) && !called.includes(disk.path))
      .map(({ path, state }) => ({ path, reason: `it is ${state}`, hint: '' }))
    return [...ofHost, ...skipped, ...ofMembers]
  }
}

/** Converts the events of a member's API to the form in which the host's services yield them. */
function fromMember<Event>(
  events: AsyncIterable<{ event: { case: string | undefined; value?: object | undefined } }>,
): AsyncIterable<Event> {
  return map(events, ({ event }) => ({ type: event.case, ...event.value }) as Event)
}

function sumOf<Field extends string>(
  parts: readonly Partial<Record<NoInfer<Field>, number>>[],
  fields: readonly Field[],
): Record<Field, number> {
  const sums = fields.map((field) => [field, total(parts, field)])
  return Object.fromEntries(sums) as Record<Field, number>
}

/** Fills in the usage of the disks from which the host has no report, as on a stopped node. */
function withUsage(
  disks: readonly DiskStatus[],
  members: readonly DiskResult<{ disks: readonly object[] }>[],
): DiskStatus[] {
  return disks.map((disk) => {
    const { id, path, state, capacityBytes } = disk
    if (state !== 'ok' || capacityBytes > 0) return disk
    return { ...disk, ...members.find((each) => each.disk === path)?.value.disks[0], id, path }
  })
}

/** Adds the problems of the disks to those of a stopped node, which receives no reports. */
function withProblemsOf(
  members: readonly DiskResult<StatusResponse>[],
  health: ReturnType<typeof healthFor>,
) {
  const all = members.flatMap(({ value }) => value.health ?? [])
  const ofDisks = all.flatMap(({ problems }) => problems.filter(({ disk }) => disk !== ''))
  const problems = [...health.problems, ...ofDisks].filter(
    ({ id }, at, listed) => listed.findIndex((other) => other.id === id) === at,
  )
  return { ...health, ok: health.ok && all.every(({ ok }) => ok), problems }
}

/** Runs a compaction, and yields its progress in bytes. */
async function* compacting(compactor: ExtentCompactor, options: CallOptions) {
  const steps = compactor.compact(options)
  let leftBytes = compactor.reclaimableBytes()
  let compactedBytes = 0
  for (;;) {
    const { done, value } = await steps.next()
    const before = leftBytes
    leftBytes = compactor.reclaimableBytes()
    // The figure rises when more is found or deleted.
    compactedBytes += Math.max(0, before - leftBytes)
    if (done) return { compactedBytes, failure: value?.message ?? '' }
    yield {
      type: 'progress' as const,
      checked: compactedBytes,
      total: compactedBytes + leftBytes,
      isCompacting: true,
    }
  }
}
