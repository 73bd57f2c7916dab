/**
 * Several hosts on one machine: network namespaces on a bridge, each with a second interface over
 * which this process reaches it whatever happens to the first. Needs root on Linux.
 */
import { spawnSync } from 'node:child_process'

function ip(...args: string[]): void {
  const { status, stderr } = spawnSync('ip', args, { encoding: 'utf8' })
  if (status !== 0) throw new Error(`ip ${args.join(' ')}: ${stderr}`)
}

const tryIp = (...args: string[]) => spawnSync('ip', args).status === 0

/** Whether {@link Hosts} can be made here. */
export function canMakeHosts(): boolean {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return false
  const name = `dps${process.pid}`
  const able =
    tryIp('netns', 'add', name) &&
    tryIp('-n', name, 'link', 'add', 'br0', 'type', 'bridge') &&
    tryIp('-n', name, 'link', 'add', 've0', 'type', 'veth', 'peer', 'name', 've1')
  tryIp('netns', 'del', name)
  return able
}

/** Tests that run at the same time begin at different numbers, and skip those of each other. */
function unusedSubnet(from: number): number {
  const { stdout } = spawnSync('ip', ['-o', '-4', 'addr'], { encoding: 'utf8' })
  const numbers = Array.from({ length: 250 }, (_, i) => (from + i) % 250)
  return numbers.find((number) => !stdout.includes(` 10.214.${number}.`)) ?? from % 250
}

let made = 0

/**
 * A host without any connection to others, whose loopback interface also has these addresses.
 *
 * @returns the words with which a command on this host must begin
 */
export function loneHost(
  addresses: readonly string[],
  atEnd: (remove: () => void) => void,
): string[] {
  const name = `d${process.pid.toString(36)}${made++}l`
  ip('netns', 'add', name)
  atEnd(() => void tryIp('netns', 'del', name))
  ip('-n', name, 'link', 'set', 'lo', 'up')
  for (const address of addresses) ip('-n', name, 'addr', 'add', `${address}/32`, 'dev', 'lo')
  return ['nsenter', `--net=/run/netns/${name}`]
}

export class Hosts {
  readonly #prefix: string
  readonly #subnet: number
  readonly #count: number

  /** @param atEnd registers what removes them again */
  constructor(count: number, atEnd: (remove: () => void) => void) {
    const number = made++
    this.#count = count
    this.#prefix = `d${process.pid.toString(36)}${number}`
    this.#subnet = unusedSubnet(process.pid * 4 + number)
    atEnd(() => this.#remove())
    for (const side of [0, 1]) {
      ip('link', 'add', this.#bridge(side), 'type', 'bridge')
      ip('link', 'set', this.#bridge(side), 'up')
    }
    for (let at = 0; at < count; at++) this.#add(at)
  }

  #bridge(side: number): string {
    return `${this.#prefix}b${side}`
  }

  /**
   * The words with which a command on this host must begin. All hosts see the folders that one of
   * them mounts.
   */
  prefix(at: number): string[] {
    return ['nsenter', `--net=/run/netns/${this.#name(at)}`]
  }

  #name(at: number): string {
    return `${this.#prefix}h${at}`
  }

  /** Where the other hosts reach it. */
  address(at: number): string {
    return `10.213.${this.#subnet}.${10 + at}`
  }

  /** Where this process reaches it, always. */
  control(at: number): string {
    return `10.214.${this.#subnet}.${4 * at + 2}`
  }

  #add(at: number): void {
    const name = this.#name(at)
    ip('netns', 'add', name)
    const inside = (...args: string[]) => ip('-n', name, ...args)
    inside('link', 'set', 'lo', 'up')
    const bringUp = (link: string) => {
      // A link-local address of IPv6 would appear seconds later, and make a browser on this host
      // abort its requests.
      tryIp('-n', name, 'link', 'set', link, 'addrgenmode', 'none')
      inside('link', 'set', link, 'up')
    }
    const data = `${name}d`
    ip('link', 'add', data, 'type', 'veth', 'peer', 'name', 'data', 'netns', name)
    ip('link', 'set', data, 'master', this.#bridge(0))
    ip('link', 'set', data, 'up')
    inside('addr', 'add', `${this.address(at)}/24`, 'dev', 'data')
    bringUp('data')
    const control = `${name}c`
    ip('link', 'add', control, 'type', 'veth', 'peer', 'name', 'control', 'netns', name)
    ip('addr', 'add', `10.214.${this.#subnet}.${4 * at + 1}/30`, 'dev', control)
    ip('link', 'set', control, 'up')
    inside('addr', 'add', `${this.control(at)}/30`, 'dev', 'control')
    bringUp('control')
  }

  /** Runs `ip` with these words on a host. Its interfaces are `data` and `control`. */
  ip(at: number, words: string): void {
    ip('-n', this.#name(at), ...words.split(' '))
  }

  /**
   * Hosts of this list hear each other only, and so do those that are not in it. Nothing is
   * refused: it is lost.
   */
  split(apart: readonly number[]): void {
    for (let at = 0; at < this.#count; at++) {
      ip('link', 'set', `${this.#name(at)}d`, 'master', this.#bridge(apart.includes(at) ? 1 : 0))
    }
  }

  /** Gives the host another address on its network, and sends its multicast there. */
  setAddress(at: number, address: string): void {
    const inside = (...args: string[]) => ip('-n', this.#name(at), ...args)
    inside('addr', 'flush', 'dev', 'data')
    inside('addr', 'add', `${address}/24`, 'dev', 'data')
    inside('route', 'add', '224.0.0.0/4', 'dev', 'data')
  }

  heal(): void {
    this.split([])
  }

  #remove(): void {
    for (let at = 0; at < this.#count; at++) {
      tryIp('link', 'del', `${this.#name(at)}d`)
      tryIp('link', 'del', `${this.#name(at)}c`)
      tryIp('netns', 'del', this.#name(at))
    }
    for (const side of [0, 1]) tryIp('link', 'del', this.#bridge(side))
  }
}
