/**
 * The FUSE handles that have changed a file and have not been closed or synced since.
 *
 * All programs on a mount share one handle on the node, which thins the versions that a handle
 * commits. It learns from {@link writers} that another program has begun to write, so that it keeps
 * the version that this program found.
 */
export class WritingHandles extends Set<number> {
  /** Number of handles that have made changes so far, including those that are closed. */
  writers = 0
  /** The open handles that {@link writers} already includes. */
  readonly #counted = new Set<number>()

  /** Records a change through a handle. */
  override add(handle: number): this {
    if (!this.#counted.has(handle)) this.writers++
    this.#counted.add(handle)
    return super.add(handle)
  }

  /** Forgets a handle that has been closed. */
  override delete(handle: number): boolean {
    this.#counted.delete(handle)
    return super.delete(handle)
  }
}
