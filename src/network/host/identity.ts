/**
 * A node's private key, which determines its peer id. It is stored in one file that only its owner
 * can read.
 */
import { randomBytes } from 'node:crypto'
import { type FileHandle, link, open, unlink } from 'node:fs/promises'
import { dirname } from 'node:path'
import { generateKeyPair, privateKeyFromProtobuf, privateKeyToProtobuf } from '@libp2p/crypto/keys'
import type { PrivateKey } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { type AbortOptions, DpsError } from '../../base/index.js'

export interface Identity {
  privateKey: PrivateKey
  /** The peer id of the key, as text (base58btc). */
  peerId: string
  /** True if other users could read the file. Its permissions have been corrected. */
  wasOpenToOthers: boolean
}

export const LOST_IDENTITY_HINT =
  'restore the key from a copy. Without one, read docs/how-to/recovery.md, and save the files with: dps-node salvage --help'

/** No key type of libp2p needs more, so a larger file is not a key. */
const KEY_FILE_BYTES_MAX = 16 * 1024
const OWNER_ONLY = 0o600
const OTHERS = 0o077

/**
 * Loads the key at `path` (libp2p's protobuf of a private key), and creates it at the first call.
 * If two processes create it at the same time, both get the same key.
 *
 * @throws DpsError DATA_LOSS if the file is damaged. It is not replaced automatically, because a
 * new key is a new peer id, and all peers that know the old one would lose this node.
 */
export async function loadIdentity(path: string, options: AbortOptions = {}): Promise<Identity> {
  options.signal?.throwIfAborted()
  const existing = await readKey(path)
  if (existing !== undefined) return existing
  await createKey(path)
  const created = await readKey(path)
  if (created === undefined) {
    throw new DpsError('UNAVAILABLE', `identity key ${path} disappeared while it was being created`)
  }
  return created
}

async function readKey(path: string): Promise<Identity | undefined> {
  let file: FileHandle
  try {
    file = await open(path, 'r')
  } catch (cause) {
    if (isErrno(cause, 'ENOENT')) return undefined
    throw new DpsError('PERMISSION_DENIED', `identity key ${path} cannot be read`, {
      cause,
      hint: 'run as the owner of the data directory',
    })
  }
  try {
    const stat = await file.stat()
    if (!stat.isFile()) throw damaged(path, 'it is not a file')
    if (stat.size > KEY_FILE_BYTES_MAX) throw damaged(path, `it is too large (${stat.size} bytes)`)
    // Windows has no such permissions. There, the folder of the user's profile protects the file.
    const wasOpenToOthers = process.platform !== 'win32' && (stat.mode & OTHERS) !== 0
    if (wasOpenToOthers) await closeToOthers(file, path)
    return { ...decodeKey(path, await file.readFile()), wasOpenToOthers }
  } finally {
    await file.close()
  }
}

async function closeToOthers(file: FileHandle, path: string): Promise<void> {
  try {
    await file.chmod(OWNER_ONLY)
  } catch (cause) {
    throw new DpsError('PERMISSION_DENIED', `other users can read the identity key ${path}`, {
      cause,
      hint: `run: chmod 600 ${path}`,
    })
  }
}

function decodeKey(path: string, bytes: Uint8Array): Omit<Identity, 'wasOpenToOthers'> {
  try {
    const privateKey = privateKeyFromProtobuf(bytes)
    return { privateKey, peerId: peerIdFromPrivateKey(privateKey).toString() }
  } catch (cause) {
    throw damaged(path, 'it does not contain a private key', cause)
  }
}

function damaged(path: string, why: string, cause?: unknown): DpsError {
  return new DpsError('DATA_LOSS', `identity key ${path} is damaged: ${why}`, {
    cause,
    hint: LOST_IDENTITY_HINT,
  })
}

async function createKey(path: string): Promise<void> {
  const key = privateKeyToProtobuf(await generateKeyPair('Ed25519'))
  // The file must never be incomplete. So it is written under another name, synced, and then linked
  // to its final name. Linking fails if another process was faster, and then the other key is used.
  const aside = `${path}.${randomBytes(6).toString('hex')}.tmp`
  const file = await open(aside, 'wx', OWNER_ONLY)
  try {
    await file.writeFile(key)
    await file.sync()
  } finally {
    await file.close()
  }
  try {
    await link(aside, path)
  } catch (error) {
    if (!isErrno(error, 'EEXIST')) throw error
  } finally {
    await unlink(aside)
  }
  await syncDirectory(dirname(path))
}

async function syncDirectory(path: string): Promise<void> {
  if (process.platform === 'win32') return
  const directory = await open(path, 'r')
  try {
    await directory.sync()
  } finally {
    await directory.close()
  }
}

function isErrno(thrown: unknown, code: string): boolean {
  return thrown instanceof Error && (thrown as NodeJS.ErrnoException).code === code
}
