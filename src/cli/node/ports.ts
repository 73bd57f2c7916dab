/**
 * Lets several nodes share a machine. A node whose default ports are taken picks free ones at its
 * first start and saves them. After that, its ports change only if the user changes them, because
 * peers, devices and bookmarks depend on them.
 */
import { randomInt } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { accessSync, constants, existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { createServer } from 'node:net'
import { homedir } from 'node:os'
import { dirname, join } from 'node:path'
import { DpsError, shellWord, toDpsError } from '../../base/index.js'
import { type Settings, type Source, saveSetting } from '../../config/index.js'
import { type CommandContext, dataDirFlag } from '../api/context.js'
import { pathWord } from '../output/errors.js'

/**
 * The range of replacement ports, which is below the ephemeral ports of all systems. They are
 * picked at random, because the next higher port may belong to a node that is currently stopped.
 */
const PORT_RANGE = [20_000, 30_000] as const
/** Maximum number of ports that are tried for one address. */
const PROBES_MAX = 50
/** Maximum number of starts. Another process can take a free port before the node binds it. */
const STARTS_MAX = 5

const ALL_SOURCES: readonly Source[] = ['default', 'file', 'env', 'flag']
const MULTIADDR = /^\/ip[46]\/([^/]+)\/(tcp|udp)\/(\d+)/
const HOST_PORT = /^\[?(.*?)\]?:(\d+)$/

/** Replacements for the values of `network.listen` and `api.listen`, where those are in use. */
interface FreePorts {
  listen?: string[]
  api?: string
}

const isEmpty = ({ listen, api }: FreePorts) => listen === undefined && api === undefined

/**
 * Calls `start` with the node's settings. At the first start of a data directory, default ports
 * that are in use are replaced, and the replacements are saved in `config.toml`.
 *
 * @param start starts a node, and stops it again if that fails
 * @returns the result of `start`, and a line for the user if a port was replaced
 * @throws FAILED_PRECONDITION if another port is in use, with a command that avoids it as the hint
 */
export async function startOnFreePorts<T>(
  context: CommandContext,
  start: (settings: Settings) => Promise<T>,
): Promise<{ started: T; notice: string | undefined }> {
  const { DataDir } = await import('../../store/index.js')
  const { settings } = context
  const marker = DataDir.pathsOf(settings.dataDir).firstStart
  const movable: Source[] = existsSync(marker) ? ['default'] : []
  for (let starts = 1; ; starts++) {
    const moved = await freePorts(context, movable)
    let started: T
    try {
      started = await start(withPorts(settings, moved))
    } catch (error) {
      const { code, message, reason } = toDpsError(error)
      if (reason !== 'PORT_IN_USE') throw error
      const fixed = ALL_SOURCES.filter((source) => !movable.includes(source))
      const free = await freePorts(context, fixed)
      if (isEmpty(free)) {
        // Another process may have taken a movable port since the probe.
        const tried = { settings: withPorts(settings, moved), sources: context.sources }
        if (starts < STARTS_MAX && !isEmpty(await freePorts(tried, movable))) continue
        throw error
      }
      const command = commandFor(context, settings.dataDir, free)
      const keys = [free.listen && 'network.listen', free.api && 'api.listen'].filter(Boolean)
      const hint = `stop the program or other peer that is using it, or use another port this time: ${command}; to change it permanently, set ${keys.join(' and ')} in config.toml`
      throw new DpsError(code, message, { reason, hint, cause: error })
    }
    try {
      await savePorts(settings.dataDir, moved)
      await rm(marker, { force: true })
    } catch (error) {
      const { message } = toDpsError(error)
      context.noteAsIs(`warning: the ports were not saved, and may change at a restart: ${message}`)
      return { started, notice: undefined }
    }
    return { started, notice: noticeOf(settings, moved) }
  }
}

/**
 * Returns the user's `start` command for a new data directory, for use in a hint. Ports that the
 * command line or the environment sets are replaced if they are in use.
 */
export async function anotherPeerCommand(context: CommandContext): Promise<string> {
  const { dataDir } = context.settings
  const stem = isWritable(dirname(dataDir)) ? dataDir.replace(/-\d+$/, '') : join(homedir(), '.dps')
  let number = 2
  while (existsSync(`${stem}-${number}`)) number++
  return commandFor(context, `${stem}-${number}`, await freePorts(context, ['env', 'flag']))
}

function isWritable(folder: string): boolean {
  try {
    accessSync(folder, constants.W_OK)
    return true
  } catch {
    return false
  }
}

/** Returns the user's command line with this data directory and these ports. */
function commandFor(
  { argv, io }: CommandContext,
  dataDir: string,
  { listen, api }: FreePorts,
): string {
  const replaced = ['--data-dir', ...(listen ? ['--listen'] : []), ...(api ? ['--api'] : [])]
  const kept = argv.filter(
    (word, at) => !replaced.includes(word.split('=')[0]!) && !replaced.includes(argv[at - 1] ?? ''),
  )
  const ports = [
    ...(listen ?? []).flatMap((addr) => ['--listen', addr]),
    ...(api ? ['--api', api] : []),
  ]
  const dirFlag = io.env.DPS_PATH ? ` --data-dir ${pathWord(dataDir)}` : dataDirFlag(dataDir)
  return ['dps-node', ...[...kept, ...ports].map(shellWord)].join(' ') + dirFlag
}

/** Finds replacements for the ports that are in use, among the settings from these sources. */
async function freePorts(
  { settings, sources }: Pick<CommandContext, 'settings' | 'sources'>,
  wanted: readonly Source[],
): Promise<FreePorts> {
  const isWanted = (key: string) => wanted.includes(sources.get(key) ?? 'default')
  const free: FreePorts = {}
  if (isWanted('network.listen') && settings.node.mode !== 'local_only') {
    const { listen } = settings.network
    const addrs = await Promise.all(listen.map(freeMultiaddr))
    if (addrs.some((addr, at) => addr !== listen[at])) free.listen = addrs
  }
  if (isWanted('api.listen')) {
    const { listen, lan } = settings.api
    const [, host = '', port = ''] = HOST_PORT.exec(listen) ?? []
    const chosen = await freePort('tcp', lan ? '0.0.0.0' : host, Number(port))
    if (chosen !== Number(port)) free.api = listen.replace(/\d+$/, String(chosen))
  }
  return free
}

async function freeMultiaddr(addr: string): Promise<string> {
  const [, host = '', protocol, port] = MULTIADDR.exec(addr) ?? []
  if (protocol === undefined) return addr
  const chosen = await freePort(protocol, host, Number(port))
  return addr.replace(`/${protocol}/${port}`, `/${protocol}/${chosen}`)
}

/** Returns `wanted` if it is free or no other port is, and otherwise a free port. */
async function freePort(protocol: string, host: string, wanted: number): Promise<number> {
  for (let probes = 0, port = wanted; probes < PROBES_MAX; probes++) {
    if (!(await isInUse(protocol, host, port))) return port
    port = randomInt(...PORT_RANGE)
  }
  return wanted
}

/** Checks whether a port is in use. Other reasons why it can't be bound are left to the node. */
async function isInUse(protocol: string, host: string, port: number): Promise<boolean> {
  const socket =
    protocol === 'udp'
      ? createSocket(host.includes(':') ? 'udp6' : 'udp4').bind(port, host)
      : createServer((peer) => peer.destroy()).listen(port, host)
  const error = await once(socket, 'listening').catch((error) => error)
  await new Promise<void>((resolve) => socket.close(() => resolve()))
  return error.code === 'EADDRINUSE'
}

function withPorts(settings: Settings, { listen, api }: FreePorts): Settings {
  return {
    ...settings,
    ...(listen && { network: { ...settings.network, listen, isDefaultListen: false } }),
    ...(api && { api: { ...settings.api, listen: api } }),
  }
}

async function savePorts(dataDir: string, { listen, api }: FreePorts): Promise<void> {
  if (listen !== undefined) await saveSetting(dataDir, 'network.listen', listen)
  if (api !== undefined) await saveSetting(dataDir, 'api.listen', api)
}

function noticeOf({ network, api }: Settings, moved: FreePorts): string | undefined {
  const portOf = (address: string) => /\d+$/.exec(address)![0]
  const changes = [
    moved.listen &&
      `${portOf(moved.listen[0]!)} for peers instead of ${portOf(network.listen[0]!)}`,
    moved.api && `${portOf(moved.api)} for the drive instead of ${portOf(api.listen)}`,
  ].filter((change) => change !== undefined)
  if (changes.length === 0) return undefined
  const taken = changes.length === 1 ? 'A default port is' : 'The default ports are'
  return `${taken} in use. From now on, this peer uses ${changes.join(', and ')}.`
}
