/**
 * Frees large buffers without waiting for the garbage collector. A buffer that has lived long
 * enough to wait for a disk or a peer is only freed by a full collection, and V8 starts one for
 * every 64 MiB of such buffers. These collections took a quarter of the time of some transfers.
 */

/**
 * Minimum size, in bytes, of a buffer that `freeMemory` frees. Smaller buffers are not worth
 * freeing and may belong to a pool.
 */
const FREED_BYTES_MIN = 128 * 1024
/**
 * Minimum size, in bytes, of a buffer that `handOver` accepts. It is lower than `FREED_BYTES_MIN`
 * because a stream discards thousands of small buffers per second.
 */
const HANDED_BYTES_MIN = 16 * 1024

const handedOver = new WeakSet<ArrayBufferLike>()
let closedPort: InstanceType<typeof MessageChannel>['port1'] | undefined

/**
 * Frees the entire `ArrayBuffer` that backs the given view, if it is large. All views of that
 * buffer become empty, so it must no longer be in use, not even by a pending write.
 */
export function freeMemory({ buffer }: Pick<Uint8Array, 'buffer'>): void {
  if (buffer.byteLength >= FREED_BYTES_MIN) detach(buffer)
}

/**
 * Transfers ownership of `bytes` to their reader, which allows {@link doneWith} to free them. The
 * bytes must go to a single reader that consumes them in order, and the caller must not use them
 * again. Does nothing if the view is small or covers only part of its buffer.
 */
export function handOver(bytes: Uint8Array): void {
  if (bytes.length >= HANDED_BYTES_MIN && bytes.length === bytes.buffer.byteLength)
    handedOver.add(bytes.buffer)
}

/**
 * Checks whether the buffer that backs the view was handed over, so that {@link doneWith} may free
 * it.
 */
export function isHandedOver({ buffer }: Uint8Array): boolean {
  return handedOver.has(buffer)
}

/**
 * Declares that the given view, and everything before it in its buffer, is no longer in use. Frees
 * the buffer if it was handed over and the view reaches its end. Any other buffer is left
 * untouched, so a reader can call this without knowing where the bytes came from.
 */
export function doneWith({ buffer, byteOffset, length }: Uint8Array): void {
  if (byteOffset + length === buffer.byteLength && handedOver.delete(buffer)) detach(buffer)
}

/**
 * Frees each of `pieces` that is large and spans its entire buffer. None of the pieces may be used
 * afterwards.
 */
export function freeEach(pieces: readonly Uint8Array[]): void {
  for (const piece of pieces) {
    handOver(piece)
    doneWith(piece)
  }
}

/**
 * Adds a listener that frees the handed-over buffers received on an HTTP/1.1 socket. This is safe
 * because Node's HTTP parser copies the bytes immediately.
 */
export function freeParsed<T extends NodeJS.EventEmitter>(socket: T): T {
  return socket.prependListener('data', (piece: Uint8Array) => {
    // Any bytes before the piece in the same buffer would belong to other streams.
    if (piece.byteOffset === 0 && isHandedOver(piece)) queueMicrotask(() => doneWith(piece))
  })
}

function detach(buffer: ArrayBufferLike): void {
  if (!(buffer instanceof ArrayBuffer)) return
  // Node.js 20 has no `ArrayBuffer.transfer`. Posting the buffer to a closed port also detaches and
  // discards it.
  if (closedPort === undefined) {
    closedPort = new MessageChannel().port1
    closedPort.close()
  }
  closedPort.postMessage(undefined, [buffer])
}
