/** Extended attributes. Only the `user.` namespace is supported. */
import { nowNs } from '../base/index.js'
import { ErrnoError } from './errors.js'
import { type Inode, isRemoved, isUnlinked } from './inodes.js'
import type { NodeLink } from './node-link.js'
import { encodeSize } from './protocol/replies.js'
import type { Tree } from './tree.js'

const PREFIX = 'user.'
/**
 * Prefix of the read-only attributes that describe a file. They are not listed, because programs
 * that copy all attributes would fail to set them.
 */
const OWN_PREFIX = 'user.dps.'
/**
 * Name of the extended attribute that reports how stale the data may be: changes after that time
 * may be missing. The attribute exists only while the node has no quorum.
 */
const STALE_SINCE = 'user.dps.stale_since'
/**
 * Prefix of the attributes that hold an S3 bucket's settings. They are not listed, because some of
 * them can only be set by S3 clients.
 */
const S3_PREFIX = 'user.s3-'
const CREATE = 1
const REPLACE = 2

/** Implements `getxattr`, `listxattr`, `setxattr` and `removexattr`. */
export class ExtendedAttributes {
  readonly #tree: Tree
  readonly #link: NodeLink

  constructor(tree: Tree, link: NodeLink) {
    this.#tree = tree
    this.#link = link
  }

  /**
   * Returns the value of an extended attribute (`getxattr`).
   * @param size the size of the caller's buffer, or 0 to return only the size of the value
   */
  async get(inode: Inode, name: string, size: number): Promise<Buffer> {
    // EOPNOTSUPP stops programs from asking for attributes in this namespace again.
    if (!name.startsWith(PREFIX)) throw new ErrnoError('EOPNOTSUPP')
    const value = name.startsWith(OWN_PREFIX)
      ? await this.#ownValue(inode, name)
      : (await this.#tree.current(inode)).facts.userAttributes?.get(name)
    if (value === undefined) throw new ErrnoError('ENODATA')
    return fitted(Buffer.from(value), size)
  }

  /**
   * Returns the names of an entry's attributes, each terminated by NUL (`listxattr`). If `size` is
   * 0, returns only the size of that list.
   */
  async list(inode: Inode, size: number): Promise<Buffer> {
    const { facts } = await this.#tree.current(inode)
    const names = [...(facts.userAttributes?.keys() ?? [])].filter(
      (name) => !name.startsWith(S3_PREFIX) && !name.startsWith(OWN_PREFIX),
    )
    return fitted(Buffer.from(names.map((name) => `${name}\0`).join('')), size)
  }

  /**
   * Sets or removes an extended attribute.
   * @param value the new value, or undefined to remove the attribute
   */
  async set(inode: Inode, name: string, value: Buffer | undefined, flags = 0): Promise<void> {
    if (!name.startsWith(PREFIX)) throw new ErrnoError('EOPNOTSUPP')
    if (name.startsWith(OWN_PREFIX)) throw new ErrnoError('EPERM')
    const { facts } = await this.#tree.current(inode)
    const isKnown = facts.userAttributes?.has(name) ?? false
    if (isKnown && (flags & CREATE) !== 0) throw new ErrnoError('EEXIST')
    if (!isKnown && (value === undefined || (flags & REPLACE) !== 0))
      throw new ErrnoError('ENODATA')
    if (!isUnlinked(inode)) {
      // The journal doesn't store extended attributes, so wait until a closed file is committed.
      if (inode.edited?.closing !== undefined) await inode.edited.closed()
      inode.edited?.forgetContent()
      // Only the node's handle has a file that was never committed.
      if (inode.facts.version === 0 && !inode.edited?.closing) await inode.edited?.remote.resume()
      const path = this.#tree.pathOf(inode)
      const change = value === undefined ? { remove: true } : { value }
      await this.#link.call(({ edit }, options) =>
        edit.setUserAttribute({ path, name, ...change }, options),
      )
    }
    const attributes = new Map(facts.userAttributes)
    if (value === undefined) attributes.delete(name)
    else attributes.set(name, value)
    inode.facts = { ...inode.facts, userAttributes: attributes, ctimeNs: nowNs() }
  }

  async #ownValue(inode: Inode, name: string): Promise<string | undefined> {
    if ((inode.facts.kind !== 'file' && name !== STALE_SINCE) || isRemoved(inode)) return undefined
    const before = this.#link.lastStale
    const path = this.#tree.pathOf(inode)
    const request = { path, at: inode.height, stale: inode.height > 0 }
    const { entry, policy, holders } = await this.#link.call(({ namespace }, options) =>
      namespace.statPath(request, options),
    )
    const { lastStale } = this.#link
    if (name === STALE_SINCE) return lastStale === before ? undefined : lastStale?.since
    const values = new Map([
      ['cid', entry?.cid],
      ['policy', policy],
      ['copies', String(holders.length)],
    ])
    return values.get(name.slice(OWN_PREFIX.length))
  }
}

function fitted(value: Buffer, size: number): Buffer {
  if (size === 0) return encodeSize(value.byteLength)
  if (value.byteLength > size) throw new ErrnoError('ERANGE')
  return value
}
