/** Structured log lines with documented fields. */

import { writeSync } from 'node:fs'
import { pino } from 'pino'
import {
  DpsError,
  type PacedWorkerComponents,
  toDpsError,
  type WorkerRegistry,
  withoutSecrets,
} from '../base/index.js'

export const LOG_LEVELS = ['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'] as const
export type LogLevel = (typeof LOG_LEVELS)[number]

export const LOG_FORMATS = ['pretty', 'json'] as const
export type LogFormat = (typeof LOG_FORMATS)[number]

/**
 * Fields of a log line. The named ones are stable (docs/internals/formats.md#logs). Others may be
 * added where a line needs them, in snake_case. `err` accepts any thrown value.
 */
export interface LogFields {
  /** The part of the node that wrote the line, e.g. `exchange`. */
  component?: string
  /** The other peer's id. */
  peer?: string
  request_id?: string
  trace_id?: string
  /** This node's peer id. */
  node_id?: string
  service_id?: string
  /** A new id at each start of the process. */
  instance_id?: string
  err?: unknown
  [field: string]: unknown
}

export interface LogFn {
  (message: string): void
  (fields: LogFields, message: string): void
}

/** A structured logger with the interface of pino. */
export interface Log {
  trace: LogFn
  debug: LogFn
  info: LogFn
  warn: LogFn
  error: LogFn
  fatal: LogFn
  /** Returns a log that adds `fields` to each line. */
  child(fields: LogFields): Log
  /** Check this before a line that is expensive to build. */
  isLevelEnabled(level: LogLevel): boolean
  /**
   * Where the background workers of this node report. Children have the same registry, so every
   * part that has a log can have workers. Missing for parts that are used without a node.
   */
  readonly workers?: WorkerRegistry
}

/** Receives complete lines, each with a newline at its end. */
export interface LogDestination {
  write(line: string): unknown
}

export interface LogInit {
  /** @default 'info' */
  level?: LogLevel
  /** @default 'json' */
  format?: LogFormat
  /** Fields that are added to every line: `node_id`, `instance_id`. */
  bindings?: LogFields
  /** Colours in the pretty format. @default false */
  colors?: boolean
  /** @default stderr, written synchronously, so that the last line before a crash is not lost */
  destination?: LogDestination
  /** See {@link Log.workers}. */
  workers?: WorkerRegistry
}

const STDERR = 2
/** Time between two attempts to write to a pipe whose reader is slow. */
const BUSY_MS = 10

/** Writes synchronously. A line that can't be written, for example on a full disk, is dropped. */
function descriptorDestination(descriptor: number): LogDestination {
  /** True if only the beginning of the last line was written. */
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
 * Creates a node's log. Asynchronous because the pretty printer is only loaded if it is used. It
 * runs in this thread, because worker transports start slowly and can't be bundled.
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
      hooks: { streamWrite: withoutSecrets },
    },
    format === 'json' ? destination : await prettyDestination(destination, colors),
  )
  // A child of pino has its parent as its prototype. Its type takes every unknown property for a level.
  return Object.assign(log as unknown as Log, init.workers && { workers: init.workers })
}

async function prettyDestination(
  destination: LogDestination,
  colorize: boolean,
): Promise<LogDestination> {
  // In a bundle, a CommonJS module has its exports only under `default`.
  const { default: pinoPretty } = await import('pino-pretty')
  const pretty = pinoPretty.prettyFactory({
    colorize,
    messageKey: 'message',
    translateTime: 'SYS:yyyy-mm-dd HH:MM:ss.l',
    // The component is shown before the message. The other fields are the same on all lines of a
    // process.
    ignore: 'node_id,instance_id,component,service_id',
    // This format is for people. Programs should read the JSON format.
    singleLine: true,
    messageFormat: '{if component}{component}: {end}{message}',
  })
  return { write: (line) => destination.write(pretty(line) ?? line) }
}

/**
 * Converts a thrown value to log fields: the code, the causes, and the stack only for unexpected
 * errors.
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

// Causes can have causes of their own, and can even contain a cycle.
const CAUSES_MAX = 5

function describeCause(cause: unknown): string {
  const messages: string[] = []
  for (let at = cause; at !== undefined && messages.length < CAUSES_MAX; ) {
    messages.push(at instanceof Error ? at.message : String(at))
    at = at instanceof Error ? at.cause : undefined
  }
  return messages.join(': ')
}

/** A log that discards all lines, for parts that are used without a node. */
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

/** The dependencies of every part that has a background worker. */
export interface WorkerComponents extends PacedWorkerComponents {
  log: Log
}
