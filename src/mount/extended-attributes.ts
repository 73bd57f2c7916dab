/** The extended attributes of entries. Only those that begin with `user.` exist. */
import { nowNs } from '../base/index.js'
import { Refusal } from './errors.js'
import { type Inode, isRemoved, isUnlinked } from './inodes.js'
import type { NodeLink } from './node-link.js'
import { encodeSize } from './protocol/answers.js'
import type { Tree } from './tree.js'

const PREFIX = 'user.'
/** Facts about the file. They can't be set, so they are not listed: programs that copy all attributes would fail. */
const OWN_PREFIX = 'user.dps.'
/** Only exists while the node has no quorum. */
const STALE_SINCE = 'user.dps.stale_since'
/** The settings of a bucket of S3. Only its clients can set some of them, so they are not listed either. */
const S3_PREFIX = 'user.s3-'
const CREATE = 1
const REPLACE = 2

export class ExtendedAttributes {
  readonly #tree: Tree
  readonly #link: NodeLink

  constructor(tree: Tree, link: NodeLink) {
    this.#tree = tree
    this.#link = link
  }

  /** @param size 0: returns only the size of the value */
  async get(inode: Inode, name: string, size: number): Promise<Buffer> {
    // Programs don't ask again for attributes of this kind.
    if (!name.startsWith(PREFIX)) throw new Refusal('EOPNOTSUPP')
    const value = name.startsWith(OWN_PREFIX)
      ? await this.#ownValue(inode, name)
      : (await this.#tree.current(inode)).facts.userAttributes?.get(name)
    if (value === undefined) throw new Refusal('ENODATA')
    return fitted(Buffer.from(value), size)
  }

  async list(inode: Inode, size: number): Promise<Buffer> {
    const { facts } = await this.#tree.current(inode)
    const names = [...(facts.userAttributes?.keys() ?? [])].filter(
      (name) => !name.startsWith(S3_PREFIX) && !name.startsWith(OWN_PREFIX),
    )
    return fitted(Buffer.from(names.map((name) => `${name}\0`).join('')), size)
  }

  /** @param value undefined: removes the attribute */
  async set(inode: Inode, name: string, value: Buffer | undefined, flags = 0): Promise<void> {
    if (!name.startsWith(PREFIX)) throw new Refusal('EOPNOTSUPP')
    if (name.startsWith(OWN_PREFIX)) throw new Refusal('EPERM')
    const { facts } = await this.#tree.current(inode)
    const isKnown = facts.userAttributes?.has(name) ?? false
    if (isKnown && (flags & CREATE) !== 0) throw new Refusal('EEXIST')
    if (!isKnown && (value === undefined || (flags & REPLACE) !== 0)) throw new Refusal('ENODATA')
    if (!isUnlinked(inode)) {
      // The journal of a closed file has no extended attributes.
      if (inode.edited?.closing !== undefined) await inode.edited.closed()
      inode.edited?.forgetContent()
      await inode.edited?.introduce()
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
  if (value.byteLength > size) throw new Refusal('ERANGE')
  return value
}
