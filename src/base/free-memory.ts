/**
 * Frees large buffers without waiting for the garbage collector. A buffer that has waited for a disk or a peer is only
 * freed by a full collection, and V8 begins one for every 64 MiB of them. That took a quarter of the time of some
 * transfers.
 */

/** Smaller buffers are not worth it, and may be a part of a pool. */
const FREED_BYTES_MIN = 128 * 1024

let closedPort: InstanceType<typeof MessageChannel>['port1'] | undefined

/**
 * Frees the whole buffer below these bytes if it is large. All views of it are empty afterwards. So nothing may
 * use it any more, and no write of it may be running.
 */
export function freeMemory({ buffer }: Pick<Uint8Array, 'buffer'>): void {
  if (buffer.byteLength < FREED_BYTES_MIN || !(buffer instanceof ArrayBuffer)) return
  // Node.js 20 lacks `ArrayBuffer.transfer`. A closed port also takes the buffer, and drops it.
  if (closedPort === undefined) {
    closedPort = new MessageChannel().port1
    closedPort.close()
  }
  closedPort.postMessage(undefined, [buffer])
}
