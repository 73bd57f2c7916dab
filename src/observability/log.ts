/** Structured logging with a documented set of fields. */

import { writeSync } from 'node:fs'
import { pino } from 'pino'
import {
  DpsError,
  type PacedWorkerComponents,
  redactSecrets,
  toDpsError,
  type WorkerRegistry,
} from '../base/index.js'

export const LOG_LEVELS = ['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'] as const
export type LogLevel = (typeof LOG_LEVELS)[number]

export const LOG_FORMATS = ['pretty', 'json'] as const
export type LogFormat = (typeof LOG_FORMATS)[number]

/**
 * The fields of a log line. The named fields are stable (docs/internals/formats.md#logs), and a
 * line may add others in snake_case. `err` accepts any thrown value.
 */
export interface LogFields {
  /** The component that wrote the line, for example `exchange`. */
  component?: string
  /** The ID of the remote peer. */
  peer?: string
  request_id?: string
  trace_id?: string
  /** This node's peer ID. */
  node_id?: string
  service_id?: string
  /** Identifies the current run of the process. It changes on every start. */
  instance_id?: string
  err?: unknown
  [field: string]: unknown
}

export interface LogFn {
  (message: string): void
  (fields: LogFields, message: string): void
}

/** A structured logger with a pino-compatible interface. */
export interface Log {
  trace: LogFn
  debug: LogFn
  info: LogFn
  warn: LogFn
  error: LogFn
  fatal: LogFn
  /** Returns a child logger that adds `fields` to every line. */
  child(fields: LogFields): Log
  /** Checks whether lines at `level` are written. Call it before building an expensive log line. */
  isLevelEnabled(level: LogLevel): boolean
  /**
   * The registry of this node's background workers. Child loggers share it, so any component that
   * has a logger can register workers. Missing for components that are used without a node.
   */
  readonly workers?: WorkerRegistry
}

/** A sink that receives complete log lines, each ending in a newline. */
export interface LogDestination {
  write(line: string): unknown
}

export interface LogInit {
  /**
   * The minimum level to log.
   * @default 'info'
   */
  level?: LogLevel
  /**
   * The output format.
   * @default 'json'
   */
  format?: LogFormat
  /** Fields added to every line, such as `node_id` and `instance_id`. */
  bindings?: LogFields
  /**
   * Whether the pretty format uses colors.
   * @default false
   */
  colors?: boolean
  /**
   * Where log lines are written.
   * @default stderr, written synchronously so that the last line before a crash is not lost
   */
  destination?: LogDestination
  /** The worker registry that the logger exposes as {@link Log.workers}. */
  workers?: WorkerRegistry
}

const STDERR = 2
/** Delay, in milliseconds, before retrying a write to a pipe whose reader is slow. */
const BUSY_MS = 10

/**
 * Returns a destination that writes synchronously to a file descriptor. Lines that can't be
 * written, for example because the disk is full, are dropped.
 */
function descriptorDestination(descriptor: number): LogDestination {
  /** True if the last line was only partially written. */
  let isTorn = false
  return {
    write(line) {
      let rest = Buffer.from(isTorn ? `\n${line}` : line)
      while (rest.length > 0) {
        try {
          rest = rest.subarray(writeSync(descriptor, rest))
          isTorn = rest.length > 0
        } catch (error) {
          const { code } = error as NodeJS.ErrnoException
          if (code !== 'EAGAIN' && code !== 'EBUSY') return
          Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, BUSY_MS)
        }
      }
    },
  }
}

/**
 * Creates a node's logger. It is asynchronous because the pretty printer is loaded only when
 * needed. The printer runs on the calling thread, because pino's worker transports start slowly and
 * can't be bundled.
 */
export async function createLog(init: LogInit = {}): Promise<Log> {
  const { level = 'info', format = 'json', bindings = {}, colors = false } = init
  const destination = init.destination ?? descriptorDestination(STDERR)
  const log = pino(
    {
      level,
      base: bindings,
      messageKey: 'message',
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      serializers: { err: describeError },
      hooks: { streamWrite: redactSecrets },
    },
    format === 'json' ? destination : await prettyDestination(destination, colors),
  )
  // Child loggers inherit `workers`, because pino makes the parent their prototype. The cast is
  // needed because pino's type treats every unknown property as a log level.
  return Object.assign(log as unknown as Log, init.workers && { workers: init.workers })
}

async function prettyDestination(
  destination: LogDestination,
  colorize: boolean,
): Promise<LogDestination> {
  // In a bundle, the exports of a CommonJS module are only available under `default`.
  const { default: pinoPretty } = await import('pino-pretty')
  const pretty = pinoPretty.prettyFactory({
    colorize,
    messageKey: 'message',
    translateTime: 'SYS:yyyy-mm-dd HH:MM:ss.l',
    // The component is shown before the message, and the other fields are the same on every line
    // from a process.
    ignore: 'node_id,instance_id,component,service_id',
    // This format is meant for humans. Programs should parse the JSON format.
    singleLine: true,
    messageFormat: '{if component}{component}: {end}{message}',
  })
  return { write: (line) => destination.write(pretty(line) ?? line) }
}

/**
 * Converts a thrown value to log fields: its code, message and causes. The stack trace is included
 * only for unexpected errors.
 */
export function describeError(thrown: unknown): Record<string, unknown> {
  const error = toDpsError(thrown)
  const described: Record<string, unknown> = { code: error.code, message: error.message }
  const unexpected = !(thrown instanceof DpsError) || error.code === 'INTERNAL'
  if (unexpected && thrown instanceof Error) described.stack = thrown.stack
  const cause = thrown instanceof Error ? thrown.cause : undefined
  if (cause !== undefined && cause !== thrown) described.cause = describeCause(cause)
  return described
}

// Maximum number of nested causes to log. A chain of causes can be long, or even cyclic.
const CAUSES_MAX = 5

function describeCause(cause: unknown): string {
  const messages: string[] = []
  for (let at = cause; at !== undefined && messages.length < CAUSES_MAX; ) {
    messages.push(at instanceof Error ? at.message : String(at))
    at = at instanceof Error ? at.cause : undefined
  }
  return messages.join(': ')
}

/** A logger that discards everything, for components that are used without a node. */
export const silentLog: Log = {
  trace: () => {},
  debug: () => {},
  info: () => {},
  warn: () => {},
  error: () => {},
  fatal: () => {},
  child: () => silentLog,
  isLevelEnabled: () => false,
}

/** The dependencies shared by every component that runs a background worker. */
export interface WorkerComponents extends PacedWorkerComponents {
  log: Log
}
