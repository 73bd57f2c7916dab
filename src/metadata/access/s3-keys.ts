/**
 * Manages the access keys of S3 clients.
 *
 * Verifying an AWS Signature Version 4 requires the secret itself, so storing a hash is not enough.
 * Instead, the secrets are encrypted with a key that each member keeps in a separate file
 * ({@link MemberKeys}). Neither the Raft log nor the history ever contains a plaintext secret.
 *
 * A key configured in a node's settings is not replicated and works only on that node, so editing
 * the settings is enough to change or revoke it.
 */

import { randomBytes } from 'node:crypto'
import { type AbortOptions, DpsError, PacedWorker, WorkerPart } from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import { keyIdOf } from '../../signed-history/index.js'
import type { Metadata } from '../client/index.js'
import type { MemberKeys } from '../history/index.js'
import { PREFIX, type View } from '../state-machine/index.js'
import {
  AUTHORITY_KEY,
  listS3Keys,
  readAuthority,
  S3_KEYS,
  type S3KeyRecord,
  s3KeyKey,
} from '../users/index.js'

export interface S3KeysComponents extends WorkerComponents {
  metadata: Pick<Metadata, 'execute' | 'read' | 'onApplied'>
  memberKeys: Pick<MemberKeys, 'find' | 'createSecret'>
  /** Returns true until the node has joined the cluster configured in its settings. */
  isJoining(): boolean
}

/** The access key configured in this node's settings. Both fields are empty if there is none. */
export interface S3KeysInit {
  accessKey: string
  secretKey: string
}

/**
 * An S3 access key without its secret. `createdAtMs` is 0 for the key configured in the settings.
 */
export interface S3Key extends Omit<S3KeyRecord, 'sealed'> {
  id: string
}

export interface S3KeyWithSecret extends S3Key {
  /** The secret access key. Must not be logged. */
  secret: string
}

const RETRY_MS = 10_000
/**
 * Length of an access key id. It matches that of AWS key ids, because some clients validate the
 * length.
 */
const ID_CHARS = 20
const SECRET_BYTES = 30
const ALPHABET = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567'

/**
 * Creates, removes and looks up S3 access keys. A background worker prefetches the keys needed to
 * decrypt their secrets.
 */
export class S3Keys extends WorkerPart {
  readonly serviceId = 's3-keys'
  readonly #components: S3KeysComponents
  /**
   * Cache of decrypted keys, by id. The stored ciphertext is used to detect that a key has changed.
   */
  readonly #known = new Map<string, { sealed: Uint8Array; key: S3KeyWithSecret }>()
  readonly #configured: S3KeyWithSecret | undefined
  protected readonly worker: PacedWorker

  /**
   * Creates the service, optionally with the access key from the node's settings.
   * @throws INVALID_ARGUMENT if only one of `accessKey` and `secretKey` is set
   */
  constructor(components: S3KeysComponents, { accessKey: id, secretKey: secret }: S3KeysInit) {
    super()
    if ((id === '') !== (secret === '')) {
      throw new DpsError('INVALID_ARGUMENT', 'only one of s3.access_key and s3.secret_key is set', {
        hint: 'set both or neither; the environment variables are DPS_S3_ACCESS_KEY and DPS_S3_SECRET_KEY',
      })
    }
    if (id !== '') this.#configured = { id, secret, path: '/', readOnly: false, createdAtMs: 0 }
    this.#components = components
    // The member that created an encryption key could be lost, so every other member fetches the
    // key promptly. This includes the key that encrypts the certificate authority.
    this.worker = new PacedWorker(components, (signal) => this.#learn({ signal }), {
      name: 's3-keys',
      follow: () => [
        components.metadata.onApplied(() => this.worker.wake(), [PREFIX.s3Keys, AUTHORITY_KEY]),
      ],
      retryMinMs: RETRY_MS,
      onError: (err) =>
        components.log.debug({ component: 's3', err }, 'cannot decrypt the access keys yet'),
    })
  }

  /**
   * Creates an access key with a random id and secret. Fails with the same errors as
   * `MetadataClient.execute`.
   */
  async create(
    wanted: Pick<S3Key, 'path' | 'readOnly' | 'user'> & { hidesPast?: boolean },
    options: AbortOptions = {},
  ): Promise<S3KeyWithSecret> {
    const { metadata, memberKeys } = this.#components
    const id = Array.from(randomBytes(ID_CHARS), (byte) => ALPHABET[byte % 32]).join('')
    const secret = randomBytes(SECRET_BYTES).toString('base64url')
    const [first] = await listS3Keys(await metadata.read(options), options)
    const used = first && keyIdOf(first.sealed)
    const known = used && (await memberKeys.find(used, options).catch(() => undefined))
    const key = known || (await memberKeys.createSecret())
    const sealed = key.encrypt(Buffer.from(`${id}:${secret}`))
    await metadata.execute({ type: 'createS3Key', id, sealed, ...wanted }, options)
    const { hidesPast: _, ...rights } = wanted
    return { id, secret, ...rights, createdAtMs: Date.now() }
  }

  /**
   * Revokes an access key.
   * @throws NOT_FOUND if there is no such key
   * @throws FAILED_PRECONDITION if the key is configured in the node's settings
   */
  async remove(id: string, options: AbortOptions = {}): Promise<void> {
    if (id === this.#configured?.id) {
      throw new DpsError('FAILED_PRECONDITION', `the key ${id} is set in this node's settings`, {
        hint: 'remove s3.access_key and s3.secret_key from the settings or the environment, and restart the node',
      })
    }
    await this.#components.metadata.execute({ type: 'removeS3Key', id }, options)
  }

  /**
   * Returns all access keys without their secrets. The key configured in the settings, if any,
   * comes first.
   */
  async list(options: AbortOptions = {}): Promise<S3Key[]> {
    const records = await listS3Keys(await this.#components.metadata.read(options), options)
    const keys = records.map(({ sealed: _, ...key }) => key)
    if (this.#configured === undefined) return keys
    const { secret: _, ...configured } = this.#configured
    return [configured, ...keys]
  }

  /**
   * Looks up an access key by id and decrypts its secret. Repeated calls return the same object
   * until the key changes.
   *
   * @throws UNAVAILABLE if no member can supply the decryption key, or if the node has not joined
   *   its cluster yet
   */
  async find(id: string, options: AbortOptions = {}): Promise<S3KeyWithSecret | undefined> {
    const { metadata, isJoining } = this.#components
    if (id === this.#configured?.id) {
      // Objects would be written to the node's own single-node cluster, which it is about to leave.
      if (isJoining()) throw new DpsError('UNAVAILABLE', 'this node has not joined its cluster yet')
      return this.#configured
    }
    const stale = await metadata.read({ stale: true })
    // The key may have been created a moment ago through another member.
    const record = recordOf(stale, id) ?? recordOf(await metadata.read(options), id)
    if (record === undefined) {
      this.#known.delete(id)
      return undefined
    }
    const known = this.#known.get(id)
    const { sealed, ...rest } = record
    if (known !== undefined && Buffer.compare(known.sealed, sealed) === 0) {
      const { key } = known
      const hasMoved = key.path !== rest.path || key.isSuspended !== rest.isSuspended
      if (hasMoved) known.key = { ...rest, id, secret: key.secret }
      return known.key
    }
    const key = await this.#components.memberKeys.find(keyIdOf(sealed) ?? '', options)
    const [sealedId, secret] = Buffer.from(key.decrypt(sealed)).toString().split(':')
    if (sealedId !== id || secret === undefined) return undefined
    const found = { ...rest, id, secret }
    this.#known.set(id, { sealed, key: found })
    return found
  }

  async #learn(options: AbortOptions): Promise<undefined> {
    const view = await this.#components.metadata.read({ ...options, stale: true })
    const records = await listS3Keys(view, options)
    const secrets = [...records.map(({ sealed }) => sealed), readAuthority(view)?.sealedKey]
    const ids = new Set(secrets.flatMap((sealed) => (sealed && keyIdOf(sealed)) ?? []))
    for (const id of ids) await this.#components.memberKeys.find(id, options)
  }
}

function recordOf(view: View, id: string): S3KeyRecord | undefined {
  return view.get(s3KeyKey(id))?.record(S3_KEYS)
}
