/** The interface that components use to store their own records locally on this node. */

export type TableOp = { type: 'put'; key: string; value: Uint8Array } | { type: 'del'; key: string }

/** A range of keys from `gte` (inclusive) to `lt` (exclusive), limited to at most `limit` keys. */
export interface TableRange {
  gte?: string
  lt?: string
  limit?: number
  /** Whether to read the values. If false, only the keys are read. */
  values?: boolean
}

/**
 * An ordered key-value table, implemented by a LevelDB sublevel with UTF-8 keys and binary values.
 */
export interface Table {
  get(key: string): Promise<Uint8Array | undefined>
  getMany(keys: string[]): Promise<(Uint8Array | undefined)[]>
  put(key: string, value: Uint8Array): Promise<void>
  del(key: string): Promise<void>
  /** Applies all operations atomically. */
  batch(operations: TableOp[]): Promise<void>
  iterator(range: TableRange): AsyncIterable<[string, Uint8Array]>
}
