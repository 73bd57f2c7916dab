/** Real libp2p hosts on loopback, each with its own directory. They stop at the end of the test. */
import { join } from 'node:path'
import { Level } from 'level'
import type { CID } from 'multiformats/cid'
import { vi } from 'vitest'
import type { Table } from '../../src/base/index.js'
import {
  Discovery,
  type DiscoveryComponents,
  type DiscoveryInit,
} from '../../src/network/discovery/discovery.js'
import type { Provider } from '../../src/network/discovery/search.js'
import { loadIdentity } from '../../src/network/host/identity.js'
import type { HostInit, HostMembers } from '../../src/network/host/init.js'
import { Host } from '../../src/network/host.js'
import { type Log, silentLog } from '../../src/observability/index.js'
import { RawPeer } from '../support/raw-peer.js'
import { cleanUp, NEVER_MS, PATIENCE_MS, tempDir } from '../support/temp.js'

export interface TestHost {
  host: Host
  discovery: Discovery
  /** Start another host with this directory to continue as the same peer. */
  dir: string
  addr: string
  known: Table
  stop(): Promise<void>
}

export interface TestHostInit extends Partial<HostInit> {
  dir?: string
  discovery?: DiscoveryInit
  holds?: DiscoveryComponents['holds']
  log?: Log
  members?: HostMembers
}

export async function openTables(dir: string) {
  const meta = new Level<string, Uint8Array>(join(dir, 'meta'), { valueEncoding: 'view' })
  await meta.open()
  const table = (name: string): Table =>
    meta.sublevel<string, Uint8Array>(name, { valueEncoding: 'view' })
  return { known: table('known-peers'), provide: table('provide'), close: () => meta.close() }
}

/** Starts a host that listens on loopback and redials quickly. */
export async function startHost(init: TestHostInit = {}): Promise<TestHost> {
  const dir = init.dir ?? tempDir()
  const tables = await openTables(dir)
  const log = init.log ?? silentLog
  const identity = await loadIdentity(join(dir, 'identity.key'))
  const host = new Host(
    {
      identity,
      dhtPath: join(dir, 'dht'),
      knownPeers: tables.known,
      relayFolder: join(dir, 'relay'),
      log,
      ...(init.members && { members: init.members }),
    },
    {
      listen: ['/ip4/127.0.0.1/tcp/0'],
      version: '0.5.0',
      redial: { minMs: 50, maxMs: 400 },
      ...init,
    },
  )
  const discovery = new Discovery(
    { host, table: tables.provide, log, ...(init.holds && { holds: init.holds }) },
    init.discovery,
  )
  let stopped: Promise<void> | undefined
  const stop = () => {
    stopped ??= (async () => {
      await discovery.stop()
      await host.stop()
      await tables.close()
    })()
    return stopped
  }
  cleanUp(stop)
  try {
    await host.start()
    await discovery.start()
  } catch (error) {
    await stop()
    throw error
  }
  return { host, discovery, dir, addr: host.addrs()[0] ?? '', known: tables.known, stop }
}

/** A hostile peer that stays connected until the test ends. */
export async function rawPeer(addr: string): Promise<RawPeer> {
  const peer = await RawPeer.connect(addr)
  cleanUp(() => peer.stop())
  return peer
}

/**
 * Keeps the timeouts that libp2p starts from now on from firing, so that they can't end a stream or
 * connection that the test waits for. libp2p and its DHT create them with `AbortSignal.timeout`.
 * Call it after starting the hosts, because they need their timeouts again to stop. It disables the
 * limit of `bounded` too, so wait with `eventually`.
 *
 * @param exceptMs the duration of the timeout under test, which still fires
 */
export function disableLibp2pTimeouts({ exceptMs }: { exceptMs?: number } = {}): void {
  const timeout = AbortSignal.timeout.bind(AbortSignal)
  const spy = vi.spyOn(AbortSignal, 'timeout')
  spy.mockImplementation((ms) => timeout(ms === exceptMs ? ms : NEVER_MS))
  cleanUp(() => spy.mockRestore())
}

/** Returns the port of a multiaddr, so that a host can listen on it again. */
export function portOf(addr: string): number {
  return Number(/\/tcp\/(\d+)/.exec(addr)?.[1])
}

export async function providersOf(
  at: TestHost,
  cid: CID,
  timeoutMs = PATIENCE_MS,
): Promise<Provider[]> {
  const found: Provider[] = []
  for await (const provider of at.discovery.findProviders(cid, { timeoutMs })) found.push(provider)
  return found
}

/** A log that records its messages with their levels. */
export function recordingLog(): { log: Log; lines: { level: string; message: string }[] } {
  const lines: { level: string; message: string }[] = []
  const fn =
    (level: string) =>
    (...args: unknown[]) =>
      void lines.push({ level, message: String(args.at(-1)) })
  const log: Log = {
    trace: fn('trace'),
    debug: fn('debug'),
    info: fn('info'),
    warn: fn('warn'),
    error: fn('error'),
    fatal: fn('fatal'),
    child: () => log,
    isLevelEnabled: (level) => level !== 'trace',
  }
  return { log, lines }
}
