/** Reads requests from a mounted `/dev/fuse`. Each read returns one whole request. */
import { read } from 'node:fs'
import { Socket, type SocketConstructorOpts } from 'node:net'

/** Requests that threads read at the same time. Each occupies a thread of libuv's pool while it waits. */
const READERS = 2
/** Programs often send their next request at once, and waking the process for it takes as long as the answer. */
const AWAKE_MS = 0.06
/** Errors after which no more requests come: the folder was unmounted, or its connection was aborted. */
const ENDED = new Set(['ENODEV', 'ECONNABORTED', 'EPERM', 'EBADF'])

export interface RequestReaderInit {
  /** Must be mounted already, and may be closed at the end. */
  fd: number
  /** The size of the largest request. */
  bytesMax: number
  /** The bytes are only valid until this returns. */
  onRequest(bytes: Buffer): void
  /** Called when no more requests come, perhaps more than once. Without an error, the folder was unmounted. */
  onEnd(error?: Error): void
}

/**
 * Reads in the event loop if this version of Node.js can, because waking a thread for each request costs more than
 * most answers. See docs/decisions/0064-the-event-loop-reads-requests.md.
 */
export function readRequests(init: RequestReaderInit): void {
  const handle = streamHandleOf(init.fd)
  if (handle === undefined) readInThreads(init)
  else readInEventLoop(handle, init)
}

/** Node.js has no public way to watch a device. Its internal handle for pipes accepts any descriptor. */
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

function readInEventLoop(handle: object, { bytesMax, onRequest, onEnd }: RequestReaderInit): void {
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
}

/** Returns a function that keeps the event loop from sleeping for a moment. */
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

export function readInThreads({ fd, bytesMax, onRequest, onEnd }: RequestReaderInit): void {
  const readNext = (buffer: Buffer) =>
    read(fd, buffer, 0, bytesMax, null, (error, length) => {
      if (error === null ? length === 0 : isEnded(error)) return onEnd()
      // Other errors mean that the caller has given up its request (ENOENT) or that nothing came.
      if (error === null) onRequest(buffer.subarray(0, length))
      readNext(buffer)
    })
  for (let i = 0; i < READERS; i++) readNext(Buffer.allocUnsafeSlow(bytesMax))
}

function isEnded({ code = '' }: NodeJS.ErrnoException): boolean {
  return ENDED.has(code)
}
