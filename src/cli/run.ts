/**
 * Runs one command: parses the arguments, loads the settings, calls the handler and reports errors.
 */

import { setMaxListeners } from 'node:events'
import { type Command, CommanderError } from 'commander'
import { AssertionError, DpsError, shellWord, toDpsError } from '../base/index.js'
import { isNodeUrl } from '../client/index.js'
import {
  dataDirOf,
  type LoadedSettings,
  loadDefaults,
  loadSettingsWithSources,
} from '../config/index.js'
import { CommandContext, dataDirFlag, type RemoteNode } from './api/context.js'
import { admitCommand } from './api/node-process.js'
import { settingFlags } from './options.js'
import {
  EXIT_INTERRUPTED,
  fromCommander,
  type ReportStyle,
  reportOf,
  StopError,
  usageError,
} from './output/errors.js'
import { failedDiskError } from './output/failed-disk.js'
import type { HintContext } from './output/hints.js'
import { type Io, Output } from './output/io.js'
import { buildProgram, commandPath, type Invocation } from './program/program.js'
import { onlyReads } from './program/reading.js'
import { pathOf } from './program/unknown-command.js'

/** The abort reason used when the reader of stdout closes the pipe. */
const READER_GONE = new DpsError('CANCELLED', 'the output pipe was closed')

/**
 * Matches the commands that skip the data directory's format check, because they either don't use
 * the directory or only stop its node.
 */
const FOR_ANY_FORMAT =
  /^(version|help|completion|demo|stop|umount|salvage|service remove|vault (restore|snapshots))$/

/** Matches the commands that a token could not limit, because they don't act on a drive. */
const FOR_ANY_TOKEN = /^(version|help|completion|demo|start)$/

/**
 * Runs a command line and returns its exit code. Errors are printed to stderr instead of thrown.
 * The first stop signal cancels the command, and a second one exits immediately.
 */
export async function run(argv: readonly string[], io: Io): Promise<number> {
  const controller = new AbortController()
  // Every call in progress adds a listener, so a large number of listeners is not a leak.
  setMaxListeners(0, controller.signal)
  const out = new Output(io.stdout, (failure) => controller.abort(failure ?? READER_GONE))
  const err = new Output(io.stderr)
  const unhook = io.onSignal(() => {
    if (controller.signal.aborted) io.exit(EXIT_INTERRUPTED)
    controller.abort(new DpsError('CANCELLED', 'interrupted'))
  })
  const style = styleOf(argv, io)
  let code = 0
  try {
    let invocation: Invocation | undefined
    const asksForHelp = argv.some((word) => ['help', '--help', '-h'].includes(word))
    const program = buildProgram({
      first: argv[0],
      name: io.program,
      notes: asksForHelp ? (await import('./program/help-notes.js')).HELP_NOTES : undefined,
      out,
      colors: { out: useColors(io.stdout, io), err: useColors(io.stderr, io) },
      invoke: (found) => {
        invocation = found
      },
    })
    await parse(program, argv)
    if (invocation !== undefined) {
      code = await execute(invocation, { io, out, err, signal: controller.signal, style })
    }
  } catch (error) {
    code = report(error, { err, style, signal: controller.signal })
  }
  await out.flush()
  // Writing the last output can fail after the handler has succeeded.
  if (out.failure !== undefined && code === 0) {
    code = report(out.failure, { err, style, signal: controller.signal })
  }
  unhook()
  await err.flush()
  return code
}

type Style = ReportStyle & { hints: HintContext }

interface RunContext {
  io: Io
  out: Output
  err: Output
  signal: AbortSignal
  style: Style
}

/**
 * Derives the error format from the raw flags and the environment, for errors that occur before the
 * settings are loaded.
 */
function styleOf(argv: readonly string[], io: Io): Style {
  const end = argv.indexOf('--')
  const flags = end === -1 ? argv : argv.slice(0, end)
  const flagValue = (name: string) => {
    const at = flags.findLastIndex((flag) => flag === name || flag.startsWith(`${name}=`))
    if (at === -1) return undefined
    return flags[at] === name ? flags[at + 1] : flags[at]!.slice(name.length + 1)
  }
  const chosen = flagValue('--log-level') ?? io.env.DPS_LOG_LEVEL
  const dataDir = flagValue('--data-dir')
  const usedDir = dataDirOf({ env: io.env, ...(dataDir && { dataDir }) })
  return {
    json: flags.includes('--json') || io.env.DPS_OUTPUT_JSON === 'true',
    colors: useColors(io.stderr, io),
    stack: chosen === 'debug' || chosen === 'trace',
    hints: {
      argv,
      hasOption: () => true,
      nodeFlag: nodeFlag(flagValue('--node'), io.env, usedDir),
      program: io.program,
    },
  }
}

function useColors(stream: { isTTY?: boolean }, io: Io): boolean {
  return stream.isTTY === true && !io.env.NO_COLOR && io.env.TERM !== 'dumb'
}

async function parse(program: Command, argv: readonly string[]): Promise<void> {
  try {
    await program.parseAsync(argv, { from: 'user' })
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error
    if (error.exitCode === 0) return
    throw fromCommander(error, commandPath(program, argv))
  }
}

async function execute(invocation: Invocation, context: RunContext): Promise<number> {
  try {
    return await runCommand(invocation, context)
  } catch (error) {
    const { dataDir } = invocation.command.optsWithGlobals<{ dataDir?: string }>()
    const source = { env: context.io.env, ...(dataDir !== undefined && { dataDir }) }
    throw failedDiskError(error, dataDirOf(source)) ?? error
  }
}

async function runCommand(invocation: Invocation, context: RunContext): Promise<number> {
  const { command, spec } = invocation
  const { io, out, err, signal, style } = context
  const globals = command.optsWithGlobals<{ dataDir?: string; node?: string; verbose?: true }>()
  const source = {
    env: io.env,
    flags: settingFlags(command),
    ...(globals.dataDir === undefined ? {} : { dataDir: globals.dataDir }),
  }
  const name = pathOf(command).join(' ')
  const nodeUrl = globals.node ?? io.env.DPS_NODE
  // Sync pairs keep their state in the data directory, even if their node is remote.
  const usesDataDir = !nodeUrl || name.startsWith('sync')
  // Check the format before loading the settings, because settings in another format may look
  // invalid.
  if (usesDataDir && !FOR_ANY_FORMAT.test(name)) await admitCommand(name, dataDirOf(source))
  // Commands that fix the settings must run even if the settings are invalid.
  const loaded: LoadedSettings = spec.lenient
    ? await loadSettingsWithSources(source).catch(() => loadDefaults(source))
    : await loadSettingsWithSources(source)
  style.json = loaded.settings.output.json
  if (style.json) style.colors = false
  const level = loaded.settings.log.level
  style.stack = level === 'debug' || level === 'trace'
  style.hints = {
    ...style.hints,
    hasOption: (flag) => hasOption(command, flag),
    nodeFlag: nodeFlag(globals.node, io.env, loaded.settings.dataDir),
  }
  if (!nodeUrl && io.env.DPS_TOKEN && !FOR_ANY_TOKEN.test(name)) {
    throw usageError(
      'DPS_TOKEN is set without --node or DPS_NODE, so it would not limit this command',
      "give the node's address, or use this computer's own rights: unset DPS_TOKEN",
    )
  }
  const commandContext = new CommandContext({
    io,
    out,
    err,
    ...loaded,
    signal,
    hints: style.hints,
    acceptsStale: onlyReads(name, command.args),
    acceptsOldNode: name === 'status',
    verbose: globals.verbose ?? false,
    remote: remoteOf(nodeUrl, io.env),
    colors: {
      out: useColors(io.stdout, io) && !style.json,
      err: useColors(io.stderr, io) && !style.json,
    },
  })
  let code: number
  try {
    const handler = await spec.load()
    code = (await handler(commandContext, invocation.args, invocation.options)) ?? 0
  } catch (error) {
    await commandContext.close().catch(() => {})
    throw commandContext.explain(error)
  }
  await commandContext.close()
  return code
}

/**
 * Returns the `--node` or `--data-dir` option that another command needs to reach the same node, or
 * an empty string if it needs none.
 */
function nodeFlag(url: string | undefined, env: NodeJS.ProcessEnv, dataDir: string): string {
  if (url !== undefined) return ` --node ${shellWord(url)}`
  return env.DPS_NODE ? '' : dataDirFlag(dataDir)
}

/**
 * Returns the remote node at `url` with its credentials from the environment, or undefined if no
 * URL is given.
 */
function remoteOf(url: string | undefined, env: NodeJS.ProcessEnv): RemoteNode | undefined {
  if (!url) return undefined
  if (!isNodeUrl(url))
    throw usageError(
      `'${url}' is not a valid node address`,
      'for example: https://192.168.1.5:4180',
    )
  const { DPS_TOKEN: token, DPS_CA: ca, DPS_SHARED_KEY: sharedKey } = env
  if (!token) {
    throw usageError(
      'connecting to a remote node requires a token in DPS_TOKEN',
      'create one there with: dps-node token create --path FOLDER',
    )
  }
  return { url, token, ca: ca || undefined, sharedKey: sharedKey || undefined }
}

/** Checks whether a command accepts an option, either directly or as a global option. */
function hasOption(command: Command, flag: string): boolean {
  for (let at: Command | null = command; at !== null; at = at.parent) {
    if (at.options.some(({ short, long }) => short === flag || long === flag)) return true
  }
  return false
}

function report(thrown: unknown, context: Pick<RunContext, 'err' | 'style' | 'signal'>): number {
  const { err, style, signal } = context
  if (signal.reason === READER_GONE) return 0
  const isConsequence = signal.aborted && !(thrown instanceof StopError)
  const error = isConsequence ? toDpsError(signal.reason) : describe(thrown)
  err.write(reportOf(error, style))
  return error.exitCode
}

/**
 * Converts an error for reporting. Unexpected errors are also reduced to one line, with a hint that
 * `--log-level debug` shows the stack trace.
 */
function describe(thrown: unknown): DpsError {
  const error = toDpsError(thrown)
  if (error.code !== 'INTERNAL' || thrown instanceof DpsError) return error
  const hint = 'this is a bug: run again with --log-level debug and report it'
  const message =
    thrown instanceof AssertionError ? thrown.message : `unexpected error: ${error.message}`
  return new DpsError('INTERNAL', message, { hint, cause: thrown })
}
