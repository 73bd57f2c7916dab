/** Reports the total and free space that programs see. */
import { shownFreeBytes } from '../base/index.js'
import type { NodeLink } from './node-link.js'
import { encodeSpace, type FileSystemSpace } from './protocol/replies.js'
import { NAME_BYTES_MAX } from './tree.js'

/**
 * Time, in milliseconds, for which capacity and quota figures are cached, because programs may poll
 * them constantly while writing.
 */
const KEPT_MS = 5_000

interface ClusterSpace extends FileSystemSpace {
  quotas: readonly { path: string; limitBytes: number; usedBytes: number }[]
}

/** Handles `statfs` requests, using briefly cached capacity and quota figures from the node. */
export class SpaceReport {
  readonly #link: NodeLink
  readonly #path: string
  #known: Promise<ClusterSpace> | undefined
  #until = 0

  /**
   * Creates the report for one mount.
   * @param path the mounted folder, whose policy determines how many copies a new file gets
   */
  constructor(link: NodeLink, path: string) {
    this.#link = link
    this.#path = path
  }

  /**
   * Returns the encoded reply to `statfs`.
   * @param path the entry being queried. If a quota on it leaves less free space, the quota's
   *   figures are reported
   */
  async answer(path = this.#path): Promise<Buffer[]> {
    if (this.#known === undefined || performance.now() > this.#until) {
      this.#until = performance.now() + KEPT_MS
      this.#known = this.#read()
      this.#known.catch(() => {
        this.#known = undefined
      })
    }
    const { quotas, ...all } = await this.#known
    let space = all
    for (const { path: folder, limitBytes, usedBytes } of quotas) {
      const freeBytes = Math.max(0, limitBytes - usedBytes)
      const isAbove = folder === '/' || `${path}/`.startsWith(`${folder}/`)
      if (isAbove && freeBytes < space.freeBytes)
        space = { ...all, totalBytes: limitBytes, freeBytes }
    }
    return [encodeSpace(space)]
  }

  /**
   * Fetches the capacity and quota figures from the node. Free space is the amount that can still
   * be stored under the folder's policy. Used space is the data on this node, plus the cold data in
   * a working overflow vault.
   */
  async #read(): Promise<ClusterSpace> {
    const path = this.#path
    const [{ disks, content, vaults }, { usableBytes, overflows }, { quotas = [] }] =
      await this.#link.call(async (client, options) => {
        const { policy } = await client.namespace.statPath({ path, stale: true }, options)
        // A limited caller isn't told the policy of a folder that only leads to its own folders.
        const all = [
          client.node.status({}, options),
          client.durability.showPolicy({ name: policy || 'default' }, options),
          client.namespace.listQuotas({}, options),
        ] as const
        return await Promise.all(all)
      })
    const freeBytes = shownFreeBytes(usableBytes, overflows)
    const movedBytes = vaults.find(({ takesOverflow }) => takesOverflow)?.coldBytes ?? 0
    const totalBytes = disks.reduce((sum, disk) => sum + disk.usedBytes, freeBytes + movedBytes)
    const files = content?.files ?? 0
    return { totalBytes, freeBytes, files, nameBytesMax: NAME_BYTES_MAX, quotas }
  }
}
