/**
 * A catalog tells every cluster what one cluster needs in a vault. It is the only protection of cold files that no
 * snapshot has, and listings are checked against it. See docs/internals/formats.md#vaults.
 */
import * as z from 'zod/mini'
import { cidOfBytes, formatCid, parseCid } from '../../content/index.js'
import type { FileId } from '../../metadata/index.js'
import { damagedObject } from './envelope.js'

/** The average number of CIDs in a hold list. */
const LIST_CIDS = 1024

const TEXTS = z.array(z.string())

const FIELDS = z.object({
  /** The digests of its hold lists. Those are blobs with the CIDs of cold contents, which need not have a path. */
  holds: z.array(z.string().check(z.regex(/^[0-9a-f]{64}$/))),
  /** The names of objects that the vault had: all but the data packs, of which it has a sample. */
  objects: TEXTS,
  /** The names of packs that the cluster may delete at any moment. */
  deleting: TEXTS,
  /** The names of the cluster's earlier catalogs, which no longer count. */
  replaces: TEXTS,
})

export type CatalogFields = z.infer<typeof FIELDS>

export interface Catalog extends CatalogFields {
  name: string
}

/** @throws DATA_LOSS */
export function decodeCatalog(name: string, bytes: Buffer): Catalog {
  try {
    return { ...FIELDS.parse(JSON.parse(bytes.toString())), name }
  } catch (cause) {
    throw damagedObject(name, cause)
  }
}

/** The CIDs decide where a list ends. So if few of them change, most lists stay the same and are not sent again. */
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

export function encodeHoldList(fileIds: readonly FileId[]): Buffer {
  return Buffer.from(JSON.stringify(fileIds.map((fileId) => formatCid(cidOfBytes(fileId)))))
}

/** @throws DATA_LOSS */
export function decodeHoldList(bytes: Buffer): FileId[] {
  try {
    return TEXTS.parse(JSON.parse(bytes.toString())).map((cid) => parseCid(cid).bytes)
  } catch (cause) {
    throw damagedObject('a list of cold files', cause)
  }
}
