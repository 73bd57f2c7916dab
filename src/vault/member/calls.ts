/**
 * The `/dps/vault` protocol, with which members send requests to a vault's writer. They go through
 * the writer because only it has the blob index and, for a vault in a folder, access to that
 * folder. See docs/internals/formats.md.
 */
import {
  type AbortOptions,
  DAY_MS,
  DpsError,
  decodeMessage,
  MINUTE_MS,
  type Part,
  protocolId,
} from '../../base/index.js'
import { DIGEST_BYTES, type Digest, MAX_CHUNK_BYTES, sha256 } from '../../content/index.js'
import type { VaultRecord } from '../../metadata/index.js'
import { type Call, CallClient, CallServer, type StreamOpener } from '../../network/index.js'
import type { Log } from '../../observability/index.js'
import type { VaultActivity, VaultReport, VaultTaskRequest } from '../tasks/report.js'
import type { SnapshotList } from './repositories.js'

const INIT = {
  protocol: protocolId('vault'),
  maxBodyBytes: MAX_CHUNK_BYTES,
  maxInFlightPerPeer: 32,
}
/**
 * Timeout for a read request to a vault's writer. It is long because a new writer may first have to
 * read the tables of all packs.
 */
const READ_TIMEOUT_MS = 5 * MINUTE_MS
const ACTIVITY_TIMEOUT_MS = 2_000
const NOTHING = new Uint8Array(0)

/** The operations that a vault's writer performs on behalf of other members. */
export interface WriterMethods {
  read(name: string, digest: Digest, options: AbortOptions): Promise<Uint8Array>
  run(request: VaultTaskRequest, options: AbortOptions): Promise<VaultReport>
  snapshots(name: string, options: AbortOptions): Promise<SnapshotList>
  activity(name: string): VaultActivity | undefined
}

/**
 * Sends requests to a vault's writer on another member. The writer's errors are rethrown to the
 * caller.
 */
export class WriterClient implements Part {
  readonly serviceId = 'vault-client'
  readonly #calls: CallClient

  constructor(components: { streams: StreamOpener; log: Log }) {
    this.#calls = new CallClient(components, INIT)
  }

  /** Starts the underlying protocol client. */
  start(): Promise<void> {
    return this.#calls.start()
  }

  /** Stops the underlying protocol client. */
  stop(): Promise<void> {
    return this.#calls.stop()
  }

  /**
   * Fetches a blob from the writer by its SHA-256 hash, and verifies it.
   *
   * @throws DATA_LOSS if the response doesn't match the hash
   */
  async read(
    { name, writer }: VaultRecord,
    digest: Digest,
    { signal }: AbortOptions,
  ): Promise<Uint8Array> {
    const payload = Buffer.concat([digest, Buffer.from(name)])
    const { body } = await this.#calls.call(
      writer,
      'read',
      { payload },
      { signal, timeoutMs: READ_TIMEOUT_MS },
    )
    const bytes = body.slice()
    if (Buffer.compare(sha256(bytes), digest) === 0) return bytes
    throw new DpsError('DATA_LOSS', `${writer} sent damaged data from the vault '${name}'`)
  }

  /** Runs a task on the writer, and waits up to a day for its report. */
  async run(
    { writer }: VaultRecord,
    request: VaultTaskRequest,
    { signal }: AbortOptions,
  ): Promise<VaultReport> {
    const { body } = await this.#calls.call(
      writer,
      request.dryRun ? 'plan' : 'run',
      { payload: jsonOf(request) },
      { signal, timeoutMs: DAY_MS },
    )
    return parsed(body.slice())
  }

  /** Asks the writer for a list of the vault's most recent snapshots. */
  async snapshots({ name, writer }: VaultRecord, { signal }: AbortOptions): Promise<SnapshotList> {
    const request = { payload: Buffer.from(name) }
    const options = { signal, timeoutMs: READ_TIMEOUT_MS }
    return parsed((await this.#calls.call(writer, 'snapshots', request, options)).body.slice())
  }

  /** Returns the task that the writer is currently running, or undefined if it is idle. */
  async activity(
    { name, writer }: VaultRecord,
    { signal }: AbortOptions,
  ): Promise<VaultActivity | undefined> {
    const request = { payload: Buffer.from(name) }
    const { payload } = await this.#calls.call(writer, 'activity', request, {
      signal,
      timeoutMs: ACTIVITY_TIMEOUT_MS,
    })
    return parsed<VaultActivity | null>(payload) ?? undefined
  }
}

/**
 * Creates the server for the requests of {@link WriterClient}. It rejects peers that are not
 * members with PERMISSION_DENIED.
 */
export function writerServer(
  {
    isMember,
    ...components
  }: { streams: StreamOpener; log: Log; isMember(peerId: string): boolean },
  methods: WriterMethods,
): Part {
  const admit = ({ peer }: { peer: string }) => {
    if (!isMember(peer))
      throw new DpsError('PERMISSION_DENIED', `peer ${peer} is not a member of this cluster`)
  }
  const run = async ({ payload, signal }: Call) => ({
    payload: NOTHING,
    body: jsonOf(await methods.run(parsed(payload), { signal })),
  })
  const handlers = {
    read: async ({ payload, signal }: Call) => {
      const name = textOf(payload.subarray(DIGEST_BYTES))
      return {
        payload: NOTHING,
        body: await methods.read(name, payload.subarray(0, DIGEST_BYTES), { signal }),
      }
    },
    run,
    plan: run,
    snapshots: async ({ payload, signal }: Call) => ({
      payload: NOTHING,
      body: jsonOf(await methods.snapshots(textOf(payload), { signal })),
    }),
    activity: async ({ payload }: Call) => ({
      payload: jsonOf(methods.activity(textOf(payload)) ?? null),
    }),
  }
  const server = new CallServer(components, { ...INIT, admit, handlers })
  return { serviceId: 'vault-server', start: () => server.start(), stop: () => server.stop() }
}

function jsonOf(value: unknown): Uint8Array {
  return Buffer.from(JSON.stringify(value))
}

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString()
}

function parsed<T>(bytes: Uint8Array): T {
  return decodeMessage('vault call', () => JSON.parse(textOf(bytes)))
}
