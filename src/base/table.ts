/** The interface through which a part stores its own records on this node. */

export type TableOp = { type: 'put'; key: string; value: Uint8Array } | { type: 'del'; key: string }

/** Keys from `gte` (included) to `lt` (excluded), at most `limit` of them. */
export interface TableRange {
  gte?: string
  lt?: string
  limit?: number
  /** False reads only the keys. */
  values?: boolean
}

/** An ordered key-value table: a LevelDB sublevel with UTF-8 keys and values of bytes. */
export interface Table {
  get(key: string): Promise<Uint8Array | undefined>
  getMany(keys: string[]): Promise<(Uint8Array | undefined)[]>
  put(key: string, value: Uint8Array): Promise<void>
  del(key: string): Promise<void>
  /** Writes all operations or none. */
  batch(operations: TableOp[]): Promise<void>
  iterator(range: TableRange): AsyncIterable<[string, Uint8Array]>
}
