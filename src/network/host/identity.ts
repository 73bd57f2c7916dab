/**
 * A node's private key, which determines its peer id. It is stored in a file and its copy, which only
 * their owner can read.
 */
import { createPrivateKey, createPublicKey, randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { chmod, link, open, rename, rm, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { generateKeyPair, privateKeyFromProtobuf, privateKeyToProtobuf } from '@libp2p/crypto/keys'
import type { PrivateKey } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { type AbortOptions, DpsError, MirroredFile, syncFolder } from '../../base/index.js'

export interface Identity {
  privateKey: PrivateKey
  /** The peer id of the key, as text (base58btc). */
  peerId: string
  /** True if other users could read the file. Its permissions have been corrected. */
  wasOpenToOthers: boolean
  /** For the log, if the file or its copy was corrupt. */
  warning?: string | undefined
}

export interface LoadIdentityOptions extends AbortOptions {
  /** Accepts a key that other users can read, because its file system has no permissions. The caller warns about that. */
  mayStayOpen?: boolean
}

export const LOST_IDENTITY_HINT =
  'restore the key from a backup. Without one, read docs/how-to/recovery.md, and save the files with: dps-node salvage --help'

/** No key type of libp2p needs more, so a larger file is not a key. */
const KEY_FILE_BYTES_MAX = 16 * 1024
const ED25519_SECRET_BYTES = 32
const OWNER_ONLY = 0o600
const OTHERS = 0o077

/**
 * Loads the key at `path` (libp2p's protobuf of a private key), and creates it at the first call.
 * If two processes create it at the same time, both get the same key. Without hard links, as on exFAT, only the lock of
 * the data directory ensures that.
 *
 * @throws DpsError DATA_LOSS if the file is corrupt and has no intact copy. It is not replaced,
 * because a new key is a new peer id, and all peers that know the old one would lose this node.
 */
export async function loadIdentity(
  path: string,
  options: LoadIdentityOptions = {},
): Promise<Identity> {
  options.signal?.throwIfAborted()
  const existing = await readKey(path, options)
  if (existing !== undefined) return existing
  await createKey(path)
  const created = await readKey(path, options)
  if (created === undefined) {
    throw new DpsError('UNAVAILABLE', `identity key ${path} disappeared while it was being created`)
  }
  return created
}

/** Creates an identity that is stored nowhere. */
export async function newIdentity(): Promise<Identity> {
  const privateKey = await generateKeyPair('Ed25519')
  return { privateKey, peerId: peerIdFromPrivateKey(privateKey).toString(), wasOpenToOthers: false }
}

async function readKey(path: string, options: LoadIdentityOptions): Promise<Identity | undefined> {
  const file = new MirroredFile(path, decodeKey)
  const {
    value: privateKey,
    isCorrupt,
    repair,
  } = await file.read().catch((cause) => {
    throw new DpsError('PERMISSION_DENIED', `identity key ${path} cannot be read`, {
      cause,
      hint: 'run as the owner of the data directory',
    })
  })
  if (isCorrupt) throw file.corruptError(LOST_IDENTITY_HINT)
  if (privateKey === undefined) return undefined
  const warning = await repair()
  const wereOpen = [await closeToOthers(path, options), await closeToOthers(file.copyPath, options)]
  const peerId = peerIdFromPrivateKey(privateKey).toString()
  return { privateKey, peerId, wasOpenToOthers: wereOpen.includes(true), warning }
}

/** @returns true if other users could read the file, and no longer can */
async function closeToOthers(path: string, { mayStayOpen }: LoadIdentityOptions): Promise<boolean> {
  if (!(await isOpenToOthers(path))) return false
  await chmod(path, OWNER_ONLY).catch((cause) => {
    if (mayStayOpen) return
    throw new DpsError('PERMISSION_DENIED', `other users can read the identity key ${path}`, {
      cause,
      hint: `run: chmod 600 ${path}`,
    })
  })
  // On NTFS, `chmod` succeeds and changes nothing.
  return !(await isOpenToOthers(path))
}

async function isOpenToOthers(path: string): Promise<boolean> {
  // Windows has no such permissions. There, the folder of the user's profile protects the file.
  if (process.platform === 'win32') return false
  const found = await stat(path).catch(() => undefined)
  return found?.isFile() === true && (found.mode & OTHERS) !== 0
}

/**
 * An Ed25519 key is stored as its secret half followed by its public half, and libp2p doesn't check that they belong
 * together. If they don't, the node keeps its peer id, but nobody accepts its signatures.
 */
function decodeKey(bytes: Buffer): PrivateKey | undefined {
  if (bytes.length > KEY_FILE_BYTES_MAX) return undefined
  const privateKey = privateKeyFromProtobuf(bytes)
  if (privateKey.type !== 'Ed25519') return privateKey
  const d = Buffer.from(privateKey.raw.subarray(0, ED25519_SECRET_BYTES)).toString('base64url')
  const x = Buffer.from(privateKey.publicKey.raw).toString('base64url')
  const secret = createPrivateKey({ format: 'jwk', key: { kty: 'OKP', crv: 'Ed25519', d, x } })
  return createPublicKey(secret).export({ format: 'jwk' }).x === x ? privateKey : undefined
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
    // Unless the key exists by now, the file system has no hard links.
    const isTaken = isErrno(error, 'EEXIST') || existsSync(path)
    if (!isTaken) await rename(aside, path)
  } finally {
    await rm(aside, { force: true })
  }
  await syncFolder(dirname(path))
}

function isErrno(thrown: unknown, code: string): boolean {
  return thrown instanceof Error && (thrown as NodeJS.ErrnoException).code === code
}
