/** Reads requests from a mounted `/dev/fuse`. Each read returns one whole request. */
import { read } from 'node:fs'
import { Socket, type SocketConstructorOpts } from 'node:net'

/**
 * Number of concurrent reads when the thread pool is used. Each pending read blocks one libuv
 * thread.
 */
const READERS = 2
/**
 * Time, in milliseconds, to busy-poll after a request. Programs often send their next request
 * immediately, and waking the process takes as long as handling it.
 */
const AWAKE_MS = 0.06
/**
 * Error codes that mean no more requests will arrive, because the folder was unmounted or its
 * connection was aborted.
 */
const ENDED = new Set(['ENODEV', 'ECONNABORTED', 'EPERM', 'EBADF'])

export interface RequestReaderInit {
  /**
   * File descriptor of `/dev/fuse`, which must already be mounted. The reader may close it when it
   * stops.
   */
  fd: number
  /** Maximum size of a request, in bytes. */
  bytesMax: number
  /** Called for each request. The bytes are only valid until this callback returns. */
  onRequest(bytes: Buffer): void
  /**
   * Called, possibly more than once, when no more requests will arrive. `error` is undefined if the
   * folder was unmounted.
   */
  onEnd(error?: Error): void
}

/**
 * Starts reading requests. Reads on the event loop if this version of Node.js allows it, because
 * waking a thread for each request costs more than handling most of them. See
 * docs/internals/clients.md#reading-requests.
 *
 * @returns the means to pause reading, unless threads are used
 */
export function readRequests(
  init: RequestReaderInit,
): Pick<Socket, 'pause' | 'resume'> | undefined {
  const handle = streamHandleOf(init.fd)
  if (handle !== undefined) return readInEventLoop(handle, init)
  readInThreads(init)
  return undefined
}

/**
 * Wraps `fd` in a stream handle, or returns undefined if that fails. Node.js has no public API for
 * polling a device, but its internal pipe handle accepts any descriptor.
 */
function streamHandleOf(fd: number): object | undefined {
  try {
    const internal = process as unknown as { binding(name: 'pipe_wrap'): PipeBinding }
    const { Pipe, constants } = internal.binding('pipe_wrap')
    const handle = new Pipe(constants.SOCKET)
    return handle.open(fd) === 0 ? handle : undefined
  } catch {
    return undefined
  }
}

interface PipeBinding {
  Pipe: new (type: number) => { open(fd: number): number }
  constants: { SOCKET: number }
}

function readInEventLoop(handle: object, { bytesMax, onRequest, onEnd }: RequestReaderInit) {
  const buffer = Buffer.allocUnsafeSlow(bytesMax)
  const stayAwake = poller()
  const callback = (length: number) => {
    onRequest(buffer.subarray(0, length))
    stayAwake()
    return true
  }
  const options = { handle, writable: false, onread: { buffer, callback } }
  const socket = new Socket(options as SocketConstructorOpts)
  socket.on('error', (error) => onEnd(isEnded(error) ? undefined : error))
  socket.on('end', () => onEnd())
  return socket
}

/** Returns a function that keeps the event loop from sleeping for the next `AWAKE_MS`. */
function poller(): () => void {
  let untilMs: number | undefined
  const poll = () => {
    if (performance.now() < untilMs!) setImmediate(poll)
    else untilMs = undefined
  }
  return () => {
    if (untilMs === undefined) setImmediate(poll)
    untilMs = performance.now() + AWAKE_MS
  }
}

/**
 * Reads requests with blocking reads on libuv's thread pool. This is the fallback for when the
 * event loop can't poll the device.
 */
export function readInThreads({ fd, bytesMax, onRequest, onEnd }: RequestReaderInit): void {
  const readNext = (buffer: Buffer) =>
    read(fd, buffer, 0, bytesMax, null, (error, length) => {
      if (error === null ? length === 0 : isEnded(error)) return onEnd()
      // Other errors mean that the caller aborted its request (ENOENT) or that no request was
      // available.
      if (error === null) onRequest(buffer.subarray(0, length))
      readNext(buffer)
    })
  for (let i = 0; i < READERS; i++) readNext(Buffer.allocUnsafeSlow(bytesMax))
}

function isEnded({ code = '' }: NodeJS.ErrnoException): boolean {
  return ENDED.has(code)
}
