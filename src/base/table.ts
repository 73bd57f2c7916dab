/** The port of a part's own records on this node: a LevelDB sublevel with UTF-8 keys and values of bytes. */

export type TableOp = { type: 'put'; key: string; value: Uint8Array } | { type: 'del'; key: string }

export interface TableRange {
  gte?: string
  lt?: string
  limit?: number
  /** False reads only the keys. */
  values?: boolean
}

export interface Table {
  get(key: string): Promise<Uint8Array | undefined>
  getMany(keys: string[]): Promise<(Uint8Array | undefined)[]>
  put(key: string, value: Uint8Array): Promise<void>
  del(key: string): Promise<void>
  batch(operations: TableOp[]): Promise<void>
  iterator(range: TableRange): AsyncIterable<[string, Uint8Array]>
}
