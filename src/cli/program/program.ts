/**
 * Builds the command-line parser: all commands with their arguments, options and help. The node,
 * configuration and swarm commands are defined here, and the other groups in the neighbouring
 * files.
 *
 * This module runs on every invocation, so it is designed to start quickly:
 *
 * - It must not import large modules. Each command only names a function that imports its handler,
 *   so only the code of the command being run is loaded.
 * - If the first word of the command line names a command, only that command is built. The
 *   definitions of the others are applied to a no-op stub. `help`, `completion` and unknown words
 *   build the full tree.
 *
 * Parsing is separate from execution. A command's action only passes an {@link Invocation} to the
 * caller, which then runs the handler. Commander neither exits the process nor prints errors; it
 * throws, and the caller reports the error. Tests and the documentation generator can therefore use
 * the parser without running any command.
 *
 * `start` is the default command, so that a bare `dps-node` starts the node. A mistyped command
 * therefore arrives as an argument of `start`, where it is intercepted to suggest the closest real
 * command.
 */

import { Command, Option } from 'commander'
import { FORMAT, OWN_STAMP } from '../../base/index.js'
import { packageVersion } from '../../config/index.js'
import type { CliCommand, Operand, Options } from '../api/context.js'
import { SettingOption, sizeArgument, wholeNumber } from '../options.js'
import { usageError } from '../output/errors.js'
import type { Output } from '../output/io.js'
import { addAccessCommands } from './access.js'
import { addAlertCommands } from './alerts.js'
import type { Build, HandlerSpec } from './build.js'
import { addClusterCommands } from './cluster.js'
import { addContentCommands } from './content.js'
import { addDeviceCommands } from './devices.js'
import { addDurabilityCommands } from './durability.js'
import { allHelp, firstHelp, notesText } from './help.js'
import { addHistoryCommands } from './history.js'
import { addLocalCommands } from './local.js'
import { addNamespaceCommands } from './namespace.js'
import { addProgramCommands } from './programs.js'
import { addRelayCommands } from './relays.js'
import { addSyncCommands } from './sync.js'
import { pathOf, unknownCommand } from './unknown-command.js'
import { addVaultCommands } from './vault.js'
import { addVersionCommands } from './versions.js'

export interface Invocation {
  command: Command
  spec: HandlerSpec
  args: readonly Operand[]
  options: Options
}

export interface ProgramInit {
  out: Pick<Output, 'write' | 'columns'>
  colors: { out: boolean; err: boolean }
  invoke(invocation: Invocation): void
  /** The first word of the command line. If it names a command, only that command is built. */
  first?: string | undefined
  /**
   * The command that the user ran this program with, as shown in the help.
   *
   * @default dps-node
   */
  name?: string
  /**
   * The help notes (`HELP_NOTES`). If omitted, a command's help shows only its options and example.
   */
  notes?: Readonly<Record<string, readonly string[]>> | undefined
}

/**
 * Returns the full name of the command in `argv`, such as `dps-node trash ls`, for use in the hint
 * "see: … --help".
 */
export function commandPath(program: Command, argv: readonly string[]): string {
  let path = 'dps-node'
  let at: Command = program
  for (const word of argv) {
    const next = at.commands.find((command) => command.name() === word)
    if (next === undefined) continue
    at = next
    path += ` ${word}`
  }
  return path
}

/**
 * Builds the Commander program. Parsing a command line with it calls `init.invoke` rather than
 * running the command.
 */
export function buildProgram(init: ProgramInit): Command {
  const program = new Command(init.name ?? 'dps-node')
  const helpWidth = () => Math.min(init.out.columns, 100)
  program.helpInformation = () => firstHelp(program.name())
  program
    .description('Peer-to-peer storage. Without a command, it starts the node.')
    .version(versionLine(), '-v, --version', 'print the version')
    .helpOption('-h, --help', 'show help')
    .helpCommand(false)
    .exitOverride()
    .showSuggestionAfterError()
    .configureOutput({
      writeOut: (text) => init.out.write(text),
      // Suppress Commander's error output, because the code that catches usage errors prints them.
      writeErr: () => {},
      getOutHelpWidth: helpWidth,
      getOutHasColors: () => init.colors.out,
      getErrHasColors: () => init.colors.err,
    })
    .configureHelp({ showGlobalOptions: true, subcommandTerm: termOf })
    .option('--data-dir <dir>', 'data directory (default: $DPS_PATH or ~/.dps)')
    .option(
      '--node <url>',
      'use a node on another machine, authenticating with the token in $DPS_TOKEN',
    )
    .addOption(new SettingOption('--json', 'output.json', 'print JSON, one value per line'))
    .option('--verbose', 'show more details, such as CIDs and voting members')
    .addOption(new SettingOption('--no-progress', 'output.progress', "don't show progress bars"))
    .addOption(
      new SettingOption('--log-level <level>', 'log.level', 'trace, debug, info, warn or error'),
    )

  const act = (command: Command, load: () => Promise<CliCommand>, lenient = false): Command =>
    command.action((...input: unknown[]) => {
      const args = input.slice(0, -2) as Operand[]
      const options = input.at(-2) as Options
      init.invoke({ command, spec: { load, lenient }, args, options })
    })
  const afterHelp = (name: string, example: string) =>
    notesText(init.notes?.[name] ?? [], helpWidth()) + exampleText(program, example)
  let only = NEED_ALL.includes(init.first ?? '') ? undefined : init.first
  const leaf = (parent: Command, usage: string, doc: string, example: string): Command => {
    const isWanted = only === undefined || parent !== program || usage.split(' ')[0] === only
    if (!isWanted) return LEFT_OUT
    return parent
      .command(usage)
      .description(doc)
      .addHelpText('after', ({ command }) => afterHelp(pathOf(command).join(' '), example))
  }
  const group = (name: string, doc: string, example: string, parent = program): Command => {
    const command = leaf(parent, name, doc, example).helpCommand(false)
    // Accept unknown options, because they may belong to the subcommand that the user meant.
    command.allowExcessArguments().allowUnknownOption()
    command.action(() => {
      const path = pathOf(command)
      const [given] = command.args
      if (given !== undefined && !given.startsWith('-')) {
        throw unknownCommand(buildProgram({ ...init, first: undefined }), path, command.args)
      }
      const names = command.commands.map((child) => child.name())
      throw usageError(
        `${path.join(' ')} requires a subcommand: ${names.join(', ')}`,
        `see: dps-node ${path.join(' ')} --help`,
      )
    })
    return command
  }

  const build: Build = { program, act, leaf, group }
  const addAll = () => {
    if (only === undefined || only === 'start') addStart(build, afterHelp)
    addNodeCommands(build)
    addLocalCommands(build)
    addContentCommands(build)
    addNamespaceCommands(build)
    addVersionCommands(build)
    addClusterCommands(build)
    addSyncCommands(build)
    addDeviceCommands(build)
    addDurabilityCommands(build)
    addAlertCommands(build)
    addRelayCommands(build)
    addHistoryCommands(build)
    addVaultCommands(build)
    addProgramCommands(build)
    addAccessCommands(build)
    addOtherCommands(build, init.out)
  }
  addAll()
  if (program.commands.length === 0) {
    only = undefined
    addAll()
  }
  return program
}

/** Commands that list the other commands, and therefore need the full command tree. */
const NEED_ALL = ['help', 'completion']

/**
 * Stub for a command that is not being built. Every method is a no-op that returns the stub, so
 * chained calls still work.
 */
const LEFT_OUT: Command = new Proxy({} as Command, { get: () => () => LEFT_OUT })

function exampleText(program: Command, example: string): string {
  return `\nExample:\n  $ ${program.name()} ${example}`
}

/**
 * Formats a command's name and arguments for a command list. Options are omitted, because the
 * command's own help lists them.
 */
function termOf(command: Command): string {
  const args = command.registeredArguments
    .filter((argument) => argument.name() !== UNEXPECTED)
    .map((argument) => {
      const name = argument.name() + (argument.variadic ? '...' : '')
      return argument.required ? ` <${name}>` : ` [${name}]`
    })
  return command.name() + args.join('')
}

/**
 * Name of the hidden argument of `start` that captures an unknown command, so that the error can
 * suggest the closest known one.
 */
const UNEXPECTED = 'unexpected'

function addStart(
  { program, act }: Build,
  afterHelp: (name: string, example: string) => string,
): void {
  const start = program
    .command(`start [${UNEXPECTED}...]`, { isDefault: true })
    .description('start the node (the default command)')
    .usage('[options]')
    .addHelpText('after', () => afterHelp('start', 'start --name attic'))
    .addOption(new Option('--disk-member').hideHelp())
    .option('--background', 'return once the node is ready, and leave it running until "stop"')
    .addOption(
      new SettingOption(
        '--listen <multiaddr>',
        'network.listen',
        'listen on this address; may be repeated',
      ),
    )
    .addOption(
      new SettingOption(
        '--bootstrap <multiaddr>',
        'network.bootstrap',
        'connect to this peer to exchange published files, without joining its cluster; may be repeated',
      ),
    )
    .addOption(
      new SettingOption('--mdns', 'network.mdns', 'discover peers on the local network (default)'),
    )
    .addOption(
      new SettingOption('--no-mdns', 'network.mdns', "don't discover peers on the local network"),
    )
    .addOption(
      new SettingOption('--lan', 'api.lan', 'allow access from the local network from now on'),
    )
    .addOption(
      new SettingOption('--no-lan', 'api.lan', 'turn off access from the local network (default)'),
    )
    .addOption(
      new SettingOption('--api <host:port>', 'api.listen', 'listen address of the local API'),
    )
    .addOption(new SettingOption('--name <name>', 'node.name', 'name of this node'))
    .addOption(
      new SettingOption('--zone <zone>', 'node.zone', 'failure zone, such as a rack, room or site'),
    )
    .addOption(
      new SettingOption('--mode <mode>', 'node.mode', 'local_only, cluster_only, hybrid or cloud'),
    )
    .addOption(new SettingOption('--log-format <format>', 'log.format', 'pretty or json'))
  start.configureHelp({ showGlobalOptions: true, visibleArguments: () => [] })
  // Check for an unknown command before the options are validated, because they may belong to the
  // command that the user meant.
  program.hook('preSubcommand', (_, command) => {
    const [given = 'start'] = program.args
    if (command !== start || given === 'start' || given.startsWith('-')) return
    throw unknownCommand(program, [], program.args)
  })
  start.hook('preAction', () => {
    if (start.args.length === 0) return
    if (program.args[0] === 'start') throw usageError('start takes no arguments', SEE_START)
    throw unknownCommand(program, [], start.args)
  })
  act(start, async () => (await import('../node/start.js')).start)
}

function addNodeCommands({ program, act, leaf, group }: Build): void {
  act(
    leaf(
      program,
      'init',
      'create the data directory without starting a node',
      'init --data-dir /srv/dps',
    ),
    async () => (await import('../node/init.js')).init,
  )
  act(
    leaf(program, 'stop', 'stop the node and wait until it has stopped', 'stop'),
    async () => (await import('../node/status.js')).stop,
  )
  act(
    leaf(program, 'reset', 'stop the node and delete its data; its identity is kept', 'reset')
      .option('--force', "don't ask for confirmation")
      .option('--identity', 'also delete the identity; the node gets a new peer id'),
    async () => (await import('../node/reset.js')).reset,
  )
  act(
    leaf(
      program,
      'status',
      'show whether your files are safe, and the state of the node',
      'status --json',
    ),
    async () => (await import('../node/status.js')).status,
  )
  act(
    leaf(program, 'id', 'show the peer id, addresses and versions', 'id'),
    async () => (await import('../node/status.js')).id,
  )

  const config = group('config', 'read, change and check the settings', 'config show')
  const configs = async () => await import('../node/config-commands.js')
  act(
    leaf(
      config,
      'show',
      'show all settings and where each comes from; does not reflect the flags of a running node',
      'config show',
    ),
    async () => (await configs()).configShow,
  )
  act(
    leaf(
      config,
      'get <key>',
      'show one setting or section; does not reflect the flags of a running node',
      'config get network.listen',
    ),
    async () => (await configs()).configGet,
  )
  act(
    leaf(
      config,
      'set <key> <value>',
      'change a setting in config.toml, preserving comments',
      'config set node.zone rack-2',
    ),
    async () => (await configs()).configSet,
    true,
  )
  act(
    leaf(config, 'check', 'validate config.toml and the environment', 'config check'),
    async () => (await configs()).configCheck,
    true,
  )

  const swarm = group('swarm', "inspect and manage this node's peer connections", 'swarm peers')
  const swarms = async () => await import('../node/swarm.js')
  act(
    leaf(swarm, 'peers', 'list connected peers', 'swarm peers'),
    async () => (await swarms()).swarmPeers,
  )
  act(
    leaf(
      swarm,
      'contribution',
      'show the data stored and served for other peers, and the storage proofs passed',
      'swarm contribution',
    ),
    async () => (await swarms()).swarmContribution,
  )
  act(
    leaf(swarm, 'addrs', 'list known peers and their addresses', 'swarm addrs'),
    async () => (await swarms()).swarmAddrs,
  )
  act(
    leaf(
      swarm,
      'connect <multiaddr>',
      'connect to a peer',
      'swarm connect /ip4/192.168.1.5/tcp/4101/p2p/12D3KooW…',
    ),
    async () => (await swarms()).swarmConnect,
  )
  act(
    leaf(
      swarm,
      'disconnect <peer>',
      'close the connections to a peer',
      'swarm disconnect 12D3KooWJ7',
    ),
    async () => (await swarms()).swarmDisconnect,
  )

  const routing = group(
    'routing',
    'find and announce content in the DHT',
    'routing findprovs zDMZof1m…',
  )
  act(
    leaf(
      routing,
      'findprovs <cid>',
      'find peers that have this content',
      'routing findprovs zDMZof1m…',
    ).option(
      '-n, --count <count>',
      'stop after this many peers (default: 20)',
      wholeNumber('--count', 1, 1000),
    ),
    async () => (await swarms()).findProviders,
  )
  act(
    leaf(
      routing,
      'provide <cid>',
      'announce that this node has a CID',
      'routing provide zDMZof1m…',
    ),
    async () => (await swarms()).provide,
  )
  act(
    leaf(
      program,
      'ping <peer>',
      'measure the round-trip time to a peer',
      'ping 12D3KooWJ7 -n 3',
    ).option(
      '-n, --count <count>',
      'number of pings (default: 5)',
      wholeNumber('--count', 1, 1_000_000),
    ),
    async () => (await swarms()).ping,
  )
  act(
    leaf(
      program,
      'diag [what]',
      'print diagnostics for a bug report, without secrets; "diag healthy" exits with 0 if the node is healthy; "diag workers" lists the background workers',
      'diag > report.json',
    ),
    async () => (await import('../node/diag.js')).diag,
  )
  act(
    leaf(
      program,
      'bench',
      'benchmark this machine and node: disk, hashing, network and commit latency',
      'bench',
    ).option(
      '--size <size>',
      'amount of data for each disk and hash measurement (default: 256MiB)',
      sizeArgument('--size'),
    ),
    async () => (await import('../node/bench.js')).bench,
  )
}

function versionLine(): string {
  return `dps-node ${packageVersion()} (commit ${OWN_STAMP.commit ?? 'unknown'}, format ${FORMAT})`
}

function addOtherCommands({ program, act, leaf }: Build, out: ProgramInit['out']): void {
  act(
    leaf(program, 'version', 'print the version', 'version'),
    async () => async (context) => {
      if (context.json) {
        const { version: node } = process
        context.value({ version: packageVersion(), ...OWN_STAMP, nodeVersion: node })
      } else {
        context.line(versionLine())
      }
    },
    true,
  )
  act(
    leaf(
      program,
      'completion <shell>',
      'print a completion script for bash, zsh or fish',
      'completion bash > /etc/bash_completion.d/dps-node',
    ),
    async () => {
      const { completionFor } = await import('./completion.js')
      return async (context, [shell]) => {
        context.out.write(completionFor(program, String(shell)))
      }
    },
    true,
  )
  const help = leaf(
    program,
    'help [command...]',
    'show help for a command; "help all" lists all commands',
    'help publish',
  )
  help.action((words: string[]) => {
    if (words.join(' ') === 'all') {
      out.write(allHelp(program))
      return
    }
    let at = program
    for (const word of words) {
      const next = at.commands.find((command) => command.name() === word)
      if (next === undefined) throw unknownCommand(program, pathOf(at), [word], { isHelp: true })
      at = next
    }
    at.outputHelp()
  })
}

const SEE_START = 'see: dps-node start --help'
