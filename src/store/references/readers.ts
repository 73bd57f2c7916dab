/**
 * Tracks which objects are being read, so that their chunks are kept until all readers have
 * finished.
 */
export class Readers {
  /**
   * Number of readers of each object, keyed by `digestKey`. `isUnreferenced` is true once the
   * object is kept only for its readers.
   */
  readonly #reading = new Map<string, { count: number; isUnreferenced: boolean }>()
  readonly #onUnused: () => void

  /**
   * Creates a tracker with no active readers.
   *
   * @param onUnused called when the last reader of an otherwise unreferenced object finishes
   */
  constructor(onUnused: () => void) {
    this.#onUnused = onUnused
  }

  /**
   * Registers a reader for the object with this `digestKey`.
   *
   * @returns a function that unregisters the reader. Call it exactly once
   */
  begin(key: string): () => void {
    const reading = this.#reading.get(key) ?? { count: 0, isUnreferenced: false }
    this.#reading.set(key, reading)
    reading.count++
    return () => {
      reading.count--
      if (reading.count > 0) return
      this.#reading.delete(key)
      if (reading.isUnreferenced) this.#onUnused()
    }
  }

  /**
   * Marks an object as being kept only for its readers, if it has any. Call it when the object is
   * no longer a root.
   *
   * @returns whether the object is being read
   */
  keepUnreferenced(key: string): boolean {
    const reading = this.#reading.get(key)
    if (reading !== undefined) reading.isUnreferenced = true
    return reading !== undefined
  }
}
