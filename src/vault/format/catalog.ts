/**
 * The format of catalogs. A cluster writes a catalog to tell all other clusters which objects it
 * needs in a vault. The catalog is the only thing that protects cold files that are in no snapshot,
 * and it is used to detect incomplete listings. See docs/internals/formats.md#vaults.
 */
import * as z from 'zod/mini'
import { cidOfBytes, formatCid, parseCid } from '../../content/index.js'
import type { FileId } from '../../metadata/index.js'
import { corruptObject } from './envelope.js'

/** The average number of CIDs in a hold list. */
const LIST_CIDS = 1024

const TEXTS = z.array(z.string())

const FIELDS = z.object({
  /**
   * The digests of the catalog's hold lists. A hold list is a blob with the CIDs of cold files,
   * which may have no path.
   */
  holds: z.array(z.string().check(z.regex(/^[0-9a-f]{64}$/))),
  /**
   * The names of the objects that were in the vault when the catalog was written. For data packs,
   * only a sample is included.
   */
  objects: TEXTS,
  /** The names of packs that the cluster may delete at any moment. */
  deleting: TEXTS,
  /** The names of the cluster's earlier catalogs, which this one supersedes. */
  replaces: TEXTS,
})

export type CatalogFields = z.infer<typeof FIELDS>

export interface Catalog extends CatalogFields {
  name: string
}

/**
 * Parses the decrypted JSON of a catalog.
 *
 * @throws DATA_LOSS if the catalog is corrupt
 */
export function decodeCatalog(name: string, bytes: Buffer): Catalog {
  try {
    return { ...FIELDS.parse(JSON.parse(bytes.toString())), name }
  } catch (cause) {
    throw corruptObject(name, cause)
  }
}

/**
 * Splits file ids into hold lists, and yields each list encoded. The boundaries depend on the CIDs
 * themselves, so a small change leaves most lists identical and they don't have to be uploaded
 * again.
 */
export async function* encodeHoldLists(
  fileIds: AsyncIterable<FileId> | Iterable<FileId>,
): AsyncGenerator<Buffer> {
  const list: FileId[] = []
  for await (const fileId of fileIds) {
    list.push(fileId)
    const isLast = (256 * fileId.at(-2)! + fileId.at(-1)!) % LIST_CIDS === 0
    if (isLast) yield encodeHoldList(list.splice(0))
  }
  if (list.length > 0) yield encodeHoldList(list)
}

/** Encodes one hold list as a JSON array of CIDs. */
export function encodeHoldList(fileIds: readonly FileId[]): Buffer {
  return Buffer.from(JSON.stringify(fileIds.map((fileId) => formatCid(cidOfBytes(fileId)))))
}

/**
 * Parses a hold list into the ids of the files that it protects.
 *
 * @throws DATA_LOSS if the list is corrupt
 */
export function decodeHoldList(bytes: Buffer): FileId[] {
  try {
    return TEXTS.parse(JSON.parse(bytes.toString())).map((cid) => parseCid(cid).bytes)
  } catch (cause) {
    throw corruptObject('a list of cold files', cause)
  }
}
