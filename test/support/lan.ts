/**
 * A local network for tests: machines (network namespaces) on one switch (a bridge in a namespace
 * of its own). Nothing leaves these namespaces, so the machines may use mDNS and public addresses.
 * Needs root on Linux, `ip` and `tc`.
 *
 * The router at 192.168.1.1 silently drops packets for other networks, as an internet line does
 * with private addresses.
 *
 * @example
 * test.skipIf(!canMakeLan())('…', async () => {
 *   const lan = new Lan()
 *   const [a, b] = [lan.machine(), lan.machine()]
 *   a.limit('40mbit')
 *   const [publisher, fetcher] = await Promise.all([a.spawnNode(), b.spawnNode()])
 *   await fetcher.connectedTo(publisher)
 *   expect(a.sentBytes()).toBeLessThan(1e6)
 * })
 */
import { spawnSync } from 'node:child_process'
import {
  type RunOptions,
  type RunResult,
  runCli,
  type SpawnOptions,
  spawnNode,
  type TestNode,
} from './processes.js'
import { cleanUp } from './temp.js'

const ROUTER = '192.168.1.1'

/** Runs a command line without quoting, and returns its output. */
function run(line: string): string {
  const [command, ...args] = line.split(' ')
  const { status, stdout, stderr, error } = spawnSync(command!, args, { encoding: 'utf8' })
  if (status !== 0) throw new Error(`${line}: ${error?.message ?? stderr}`)
  return stdout
}

let isPossible: boolean | undefined

/** Whether a {@link Lan} can be created here. If not, prints what is missing. */
export function canMakeLan(): boolean {
  isPossible ??= process.platform === 'linux' && process.getuid?.() === 0 && probe()
  if (!isPossible) console.log('notice: tests on a LAN need root, `ip netns` and `tc` (iproute2)')
  return isPossible
}

function probe(): boolean {
  const name = `lan${process.pid}`
  try {
    run(`ip netns add ${name}`)
    run(`ip -n ${name} link add br0 type bridge`)
    run(`ip -n ${name} link add ve0 type veth peer name ve1`)
    run(`tc -n ${name} qdisc add dev ve0 root tbf rate 1mbit burst 64kb latency 50ms`)
    return true
  } catch {
    return false
  } finally {
    spawnSync('ip', ['netns', 'del', name])
  }
}

export interface LanMachineOptions {
  /**
   * The addresses of `eth0`, IPv4 or IPv6, each with its prefix length. The machine also has a
   * link-local IPv6 address.
   * @default 192.168.1.10/24 for the first machine, 192.168.1.11/24 for the second, and so on
   */
  addresses?: readonly string[]
  /** The next hop of the default route. @default the router, unless `addresses` is given */
  gateway?: string
}

let namespaces = 0

/** Creates a network namespace that is removed when the test ends. */
function addNamespace(): string {
  const name = `lan${process.pid}-${namespaces++}`
  run(`ip netns add ${name}`)
  cleanUp(() => void spawnSync('ip', ['netns', 'del', name]))
  run(`ip -n ${name} link set lo up`)
  return name
}

/** A switch with a router. It is removed, with its machines, when the test ends. */
export class Lan {
  readonly #switch = addNamespace()
  #machines = 0

  constructor() {
    run(`ip -n ${this.#switch} link add br0 type bridge mcast_snooping 0`)
    run(`ip -n ${this.#switch} addr add ${ROUTER}/24 dev br0`)
    run(`ip -n ${this.#switch} link set br0 up`)
    run(`ip netns exec ${this.#switch} sysctl -qw net.ipv4.ip_forward=0`)
  }

  /** Adds a machine whose interface `eth0` is plugged into the switch. */
  machine(options: LanMachineOptions = {}): LanMachine {
    const number = 10 + this.#machines++
    const standard = { addresses: [`192.168.1.${number}/24`], gateway: ROUTER }
    const { addresses, gateway } = options.addresses ? options : { ...standard, ...options }
    const machine = new LanMachine(this.#switch, `port${number}`)
    machine.setAddresses(addresses!, gateway)
    return machine
  }
}

export class LanMachine {
  /** The words with which a command on this machine must begin. */
  readonly prefix: readonly string[]
  /**
   * The first address of `eth0`, without its prefix length. Empty if it has only a link-local one.
   */
  address = ''
  readonly #name = addNamespace()
  readonly #switch: string
  readonly #port: string

  /** Use {@link Lan.machine}. */
  constructor(switchName: string, port: string) {
    this.#switch = switchName
    this.#port = port
    this.prefix = ['nsenter', `--net=/run/netns/${this.#name}`]
    // Duplicate address detection would make each IPv6 address unusable for its first seconds.
    this.exec('sysctl -qew net.ipv6.conf.default.accept_dad=0')
    run(`ip -n ${switchName} link add ${port} type veth peer name eth0 netns ${this.#name}`)
    run(`ip -n ${switchName} link set ${port} master br0 up`)
    this.exec('ip link set eth0 up')
  }

  /**
   * Runs a command line (without quoting) on this machine, and returns its output. @throws if it
   * fails
   */
  exec(line: string): string {
    return run(`${this.prefix.join(' ')} ${line}`)
  }

  /** Replaces the addresses of `eth0` and the default route, as DHCP or a change to Wi-Fi does. */
  setAddresses(addresses: readonly string[], gateway?: string): void {
    this.exec('ip addr flush dev eth0 scope global')
    for (const address of addresses) this.exec(`ip addr add ${address} dev eth0`)
    if (gateway !== undefined) this.exec(`ip route replace default via ${gateway} dev eth0 onlink`)
    this.address = addresses[0]?.split('/')[0] ?? ''
  }

  /** Gives the machine the address 192.168.1.`number` instead of its current ones. */
  moveTo(number: number): void {
    this.setAddresses([`192.168.1.${number}/24`], ROUTER)
  }

  /**
   * Adds an interface that leads nowhere, like a Docker bridge or a VPN. @param address with its
   * prefix length
   */
  addDeadEnd(name: string, address: string): void {
    this.exec(`ip link add ${name} type veth peer name x${name}`)
    this.exec(`ip addr add ${address} dev ${name}`)
    for (const end of [name, `x${name}`]) this.exec(`ip link set ${end} up`)
  }

  /**
   * Limits the rate at which the machine sends.
   *
   * @param rate in the units of `tc`, for example `40mbit`
   * @param queueMs how long a packet may wait in the queue before it is dropped
   * @param burst the bytes that pass at once. At a very low rate, use about two packets (`3kb`), or
   *   else the link is silent for seconds between bursts
   */
  limit(rate: string, queueMs = 50, burst = '64kb'): void {
    this.exec(`tc qdisc replace dev eth0 root tbf rate ${rate} burst ${burst} latency ${queueMs}ms`)
  }

  /** Pulls the cable. `eth0` loses its carrier, but keeps its addresses. */
  unplug(): void {
    run(`ip -n ${this.#switch} link set ${this.#port} down`)
  }

  /** Drops all packets from and to the machine, without the machine noticing. */
  blackhole(): void {
    run(`ip -n ${this.#switch} link set ${this.#port} nomaster`)
  }

  /** Undoes {@link unplug} and {@link blackhole}. */
  plugIn(): void {
    run(`ip -n ${this.#switch} link set ${this.#port} master br0 up`)
  }

  /** Bytes that `eth0` has sent so far, including packet headers. */
  sentBytes(): number {
    return this.#counters().tx.bytes
  }

  /** Bytes that `eth0` has received so far, including packet headers. */
  receivedBytes(): number {
    return this.#counters().rx.bytes
  }

  /** Starts a node on this machine, with the default `network.listen` and with mDNS. */
  spawnNode(options: SpawnOptions = {}): Promise<TestNode> {
    const env = { DPS_NETWORK_MDNS: 'true', ...options.env }
    return spawnNode({ ...options, env, prefix: this.prefix, usesDefaultNetwork: true })
  }

  /** Runs `dps-node` on this machine, with mDNS. Never rejects for an exit code. */
  runCli(args: readonly string[], options: RunOptions = {}): Promise<RunResult> {
    const env = { DPS_NETWORK_MDNS: 'true', ...options.env }
    return runCli(args, { ...options, env, prefix: this.prefix })
  }

  #counters(): Record<'tx' | 'rx', { bytes: number }> {
    return JSON.parse(this.exec('ip -json -stats link show eth0'))[0].stats64
  }
}
