/** Stores files uploaded by guests, within the limits of their share links. */
import { toDpsError } from '../../base/index.js'
import { checkLinkQuota, linkQuota } from '../../metadata/index.js'
import type { ApiCall } from '../api/api-call.js'
import type { NamespaceFiles, UserControl } from '../services.js'

/** Error codes that guarantee a failed upload did not create the file. */
const REFUSALS: ReadonlySet<string> = new Set([
  'ALREADY_EXISTS',
  'NOT_FOUND',
  'PERMISSION_DENIED',
  'RESOURCE_EXHAUSTED',
])

export interface GuestFilesComponents {
  people: Pick<UserControl, 'token' | 'change'>
  namespace: Pick<NamespaceFiles, 'putFile'>
}

/**
 * Stores guest uploads and counts them against their link's quota, including uploads that are still
 * in progress on this node.
 */
export class GuestFiles {
  readonly #components: GuestFilesComponents
  /** Uploads in progress on this node, which are not yet counted in the replicated state. */
  readonly #arriving = new Set<{ id: string; sizeBytes: number }>()

  constructor(components: GuestFilesComponents) {
    this.#components = components
  }

  /**
   * Stores a new file at `path` and counts it against the quota of the caller's link.
   * @throws RESOURCE_EXHAUSTED as soon as this upload and the concurrent ones together exceed the
   *   link's limit
   * @throws ALREADY_EXISTS if the path already exists
   */
  async add(
    source: AsyncIterable<Uint8Array>,
    path: string,
    { principal, options }: ApiCall,
  ): Promise<void> {
    const { people, namespace } = this.#components
    const arriving = this.#arriving
    const own = { id: principal.token!, sizeBytes: 0 }
    const check = () => {
      const all = [...arriving].filter(({ id }) => id === own.id)
      checkLinkQuota(
        people.token(own.id) ?? {},
        all.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
      )
    }
    let isCounted = false
    async function* counted(): AsyncGenerator<Uint8Array> {
      for await (const piece of source) {
        own.sizeBytes += piece.byteLength
        check()
        yield piece
      }
      arriving.delete(own)
      await people.change({ type: 'countGuestFile', ...own, isTakenBack: false }, options)
      isCounted = true
    }
    const link = { id: own.id, limitBytes: linkQuota(people.token(own.id) ?? {}).limitBytes }
    arriving.add(own)
    try {
      await namespace.putFile(counted(), path, { version: 0, link }, options)
    } catch (error) {
      if (isCounted && REFUSALS.has(toDpsError(error).code)) {
        await people.change({ type: 'countGuestFile', ...own, isTakenBack: true }).catch(() => {})
      }
      throw error
    } finally {
      arriving.delete(own)
    }
  }
}
