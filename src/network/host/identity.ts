/**
 * Loads and creates a node's private key, which determines its peer id. The key is stored in a file
 * and a mirror copy, both readable only by their owner.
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
  /** The peer id derived from the key, encoded in base58btc. */
  peerId: string
  /** True if the key file was readable by other users. Its permissions have since been fixed. */
  wasOpenToOthers: boolean
  /** A warning to log if the key file or its copy was corrupt. */
  warning?: string | undefined
}

export interface LoadIdentityOptions extends AbortOptions {
  /**
   * Accepts a key file that other users can read because its file system does not support
   * permissions. The caller is responsible for warning about this.
   */
  mayStayOpen?: boolean
}

export const LOST_IDENTITY_HINT =
  'restore the key from a backup. If you have none, read docs/how-to/recovery.md and recover your files with: dps-node salvage --help'

/**
 * Maximum size of a key file, in bytes. No libp2p key type needs more, so a larger file can't be a
 * key.
 */
const KEY_FILE_BYTES_MAX = 16 * 1024
const ED25519_SECRET_BYTES = 32
const OWNER_ONLY = 0o600
const OTHERS = 0o077

/**
 * Loads the private key at `path`, which is in libp2p's protobuf format, and creates it if it does
 * not exist. If two processes create it at the same time, both get the same key. On file systems
 * without hard links, such as exFAT, only the data directory lock guarantees that.
 *
 * @throws DpsError DATA_LOSS if the file is corrupt and has no intact copy. The key is not
 *   replaced, because a new key means a new peer id, and peers that know the old id would no longer
 *   recognize this node.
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

/** Generates a temporary identity that is kept only in memory. */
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

/**
 * Restricts the file's permissions to its owner.
 *
 * @returns true if the file was readable by other users and has been fixed
 */
async function closeToOthers(path: string, { mayStayOpen }: LoadIdentityOptions): Promise<boolean> {
  if (!(await isOpenToOthers(path))) return false
  await chmod(path, OWNER_ONLY).catch((cause) => {
    if (mayStayOpen) return
    throw new DpsError('PERMISSION_DENIED', `other users can read the identity key ${path}`, {
      cause,
      hint: `run: chmod 600 ${path}`,
    })
  })
  // On NTFS, `chmod` succeeds but has no effect.
  return !(await isOpenToOthers(path))
}

async function isOpenToOthers(path: string): Promise<boolean> {
  // Windows has no POSIX permissions. There, the file is protected by being in the user's profile
  // folder.
  if (process.platform === 'win32') return false
  const found = await stat(path).catch(() => undefined)
  return found?.isFile() === true && (found.mode & OTHERS) !== 0
}

/**
 * Decodes a key file, and returns undefined if it is too large or inconsistent. An Ed25519 key is
 * stored as its secret half followed by its public half, and libp2p does not check that they match.
 * With mismatched halves, the node would keep its peer id but no peer would accept its signatures.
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
  // The file must never be incomplete, so it is written under a temporary name, synced, and then
  // linked to its final name. If another process wins the race, linking fails and that process's
  // key is used.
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
    // If the key still does not exist, the link failed because the file system has no hard links.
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
