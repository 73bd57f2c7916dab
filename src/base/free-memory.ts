/**
 * Frees large buffers without waiting for the garbage collector. A buffer that has waited for a disk or a peer is only
 * freed by a full collection, and V8 begins one for every 64 MiB of them. That took a quarter of the time of some
 * transfers.
 */

/** Smaller buffers are not worth it, and may be a part of a pool. */
const FREED_BYTES_MIN = 128 * 1024
/** The same for a buffer that was handed over. A stream leaves thousands of them each second. */
const HANDED_BYTES_MIN = 16 * 1024

const handedOver = new WeakSet<ArrayBufferLike>()
let closedPort: InstanceType<typeof MessageChannel>['port1'] | undefined

/**
 * Frees the whole buffer below these bytes if it is large. All views of it are empty afterwards. So nothing may
 * use it any more, and no write of it may be running.
 */
export function freeMemory({ buffer }: Pick<Uint8Array, 'buffer'>): void {
  if (buffer.byteLength >= FREED_BYTES_MIN) detach(buffer)
}

/**
 * Allows {@link doneWith} to free these bytes. Only for bytes that one reader gets, in their order, and that the caller
 * doesn't use again. Does nothing if they are few, or only a part of their buffer.
 */
export function handOver(bytes: Uint8Array): void {
  if (bytes.length >= HANDED_BYTES_MIN && bytes.length === bytes.buffer.byteLength)
    handedOver.add(bytes.buffer)
}

/** Whether {@link doneWith} may free the buffer of these bytes. */
export function isHandedOver({ buffer }: Uint8Array): boolean {
  return handedOver.has(buffer)
}

/**
 * Says that nothing uses this piece any more, nor the bytes before it in its buffer. Frees the buffer if it was handed
 * over and ends with the piece. Other bytes stay as they are, so a reader need not know its source.
 */
export function doneWith({ buffer, byteOffset, length }: Uint8Array): void {
  if (byteOffset + length === buffer.byteLength && handedOver.delete(buffer)) detach(buffer)
}

/** Frees those pieces that are large and fill their buffers. Nothing may use any of them afterwards. */
export function freeEach(pieces: readonly Uint8Array[]): void {
  for (const piece of pieces) {
    handOver(piece)
    doneWith(piece)
  }
}

/** Frees what a socket of HTTP/1.1 receives, if that was handed over. Node's parser copies the bytes at once. */
export function freeParsed<T extends NodeJS.EventEmitter>(socket: T): T {
  return socket.prependListener('data', (piece: Uint8Array) => {
    // The bytes before the piece would be those of other streams.
    if (piece.byteOffset === 0 && isHandedOver(piece)) queueMicrotask(() => doneWith(piece))
  })
}

function detach(buffer: ArrayBufferLike): void {
  if (!(buffer instanceof ArrayBuffer)) return
  // Node.js 20 lacks `ArrayBuffer.transfer`. A closed port also takes the buffer, and drops it.
  if (closedPort === undefined) {
    closedPort = new MessageChannel().port1
    closedPort.close()
  }
  closedPort.postMessage(undefined, [buffer])
}
