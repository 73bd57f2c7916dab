/**
 * An internet with homes: network namespaces behind routers that translate addresses, as most
 * people have them. All homes use the same private addresses. Needs root on Linux, and nftables.
 */
import { spawn, spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { cleanUp, eventually, tempDir } from './temp.js'

/** Unlike the ranges for documentation and tests, it counts as public. */
const INTERNET = '11.77.0'

function run(command: string, args: readonly string[], input?: string): void {
  const { status, stderr } = spawnSync(command, args, { encoding: 'utf8', input })
  if (status !== 0) throw new Error(`${command} ${args.join(' ')}: ${stderr}`)
}

const ip = (...args: string[]) => run('ip', args)

export interface HomeOptions {
  /** Whether the router gives each connection a random public port. Then no hole can be punched. */
  changesPorts?: boolean
  /** Whether the router is behind a provider's router (carrier-grade NAT), which keeps ports. */
  isBehindCarrier?: boolean
}

/**
 * A router lets everything pass from inside, and from outside only answers. miniupnpd fills the
 * chains `forwarded` and `upnp_*`.
 */
const routerRules = ({ changesPorts = false }: HomeOptions = {}) => `
table inet home {
  chain forwarded {
    type nat hook prerouting priority dstnat
  }
  chain upnp_filter {}
  chain upnp_out {}
  chain out {
    type nat hook postrouting priority srcnat
    oifname "wan" masquerade ${changesPorts ? 'fully-random' : ''}
  }
  chain in {
    type filter hook input priority filter; policy accept
    iifname "wan" ct state new drop
  }
  chain through {
    type filter hook forward priority filter; policy accept
    iifname "wan" ct state new ct status & dnat == 0 drop
  }
}
`

/** Whether {@link Internet} can be made here. */
export function canMakeHomes(): boolean {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return false
  const name = `dps${process.pid}`
  try {
    ip('netns', 'add', name)
    run('ip', ['netns', 'exec', name, 'nft', '-f', '-'], routerRules())
    return true
  } catch {
    console.log('notice: tests behind home routers need root, `ip netns` and nftables')
    return false
  } finally {
    spawnSync('ip', ['netns', 'del', name])
  }
}

/** Whether {@link Internet.startUpnp} works here. */
export function hasUpnpServer(): boolean {
  if (spawnSync('miniupnpd', ['--version']).stdout?.includes('nftables')) return true
  console.log('notice: tests of UPnP need the Debian package miniupnpd-nftables')
  return false
}

let made = 0

export class Internet {
  readonly #prefix = `n${process.pid.toString(36)}${made++}`
  readonly #namespaces: string[] = []
  #hosts = 10

  /** @param atEnd registers what removes it again */
  constructor(atEnd: (remove: () => void) => void) {
    atEnd(() => {
      for (const name of this.#namespaces) spawnSync('ip', ['netns', 'del', name])
    })
    this.#add('net')
    ip('-n', this.#name('net'), 'link', 'add', 'br0', 'type', 'bridge')
    ip('-n', this.#name('net'), 'link', 'set', 'br0', 'up')
  }

  /** Adds a host with a public address. */
  server(name: string): { address: string; prefix: string[] } {
    this.#add(name)
    return { address: this.#connect(name), prefix: this.prefix(name) }
  }

  /** Adds a home: a host with a private address, behind a router with a public one. */
  home(name: string, options: HomeOptions = {}): { address: string; prefix: string[] } {
    const [router, carrier] = [`${name}r`, `${name}c`]
    this.#add(router)
    this.#add(name)
    this.#route(router, { host: name, device: 'eth0', net: '192.168.1' }, options)
    if (!options.isBehindCarrier)
      return { address: this.#connect(router), prefix: this.prefix(name) }
    this.#add(carrier)
    this.#route(carrier, { host: router, device: 'wan', net: '100.64.0' })
    return { address: this.#connect(carrier), prefix: this.prefix(name) }
  }

  /** Returns the number of bytes that a host with a public address has received. */
  receivedBytes(name: string): number {
    const list = ['-n', this.#name(name), '-s', '-j', 'link', 'show', 'wan']
    return JSON.parse(spawnSync('ip', list, { encoding: 'utf8' }).stdout)[0].stats64.rx.bytes
  }

  /** Limits the rate at which a host with a public address sends, as in `20mbit`. */
  limit(name: string, rate: string): void {
    const bucket = ['tbf', 'rate', rate, 'burst', '64kb', 'latency', '100ms']
    run('tc', ['-n', this.#name(name), 'qdisc', 'add', 'dev', 'wan', 'root', ...bucket])
  }

  /** Puts a host at `net`.10 behind a router at `net`.1. */
  #route(
    router: string,
    { host, device, net }: { host: string; device: string; net: string },
    options: HomeOptions = {},
  ): void {
    const [inside, outside] = [this.#name(host), this.#name(router)]
    ip('-n', outside, 'link', 'add', 'lan', 'type', 'veth', 'peer', 'name', device, 'netns', inside)
    ip('-n', outside, 'addr', 'add', `${net}.1/24`, 'dev', 'lan')
    ip('-n', outside, 'link', 'set', 'lan', 'up')
    ip('-n', inside, 'addr', 'add', `${net}.10/24`, 'dev', device)
    ip('-n', inside, 'link', 'set', device, 'up')
    ip('-n', inside, 'route', 'add', 'default', 'via', `${net}.1`)
    const enter = ['netns', 'exec', outside]
    run('ip', [...enter, 'sh', '-c', 'echo 1 > /proc/sys/net/ipv4/ip_forward'])
    run('ip', [...enter, 'nft', '-f', '-'], routerRules(options))
  }

  /** Gives the host of a home another address in its network. */
  addAddress(home: string, address: string): void {
    ip('-n', this.#name(home), 'addr', 'add', `${address}/24`, 'dev', 'eth0')
  }

  /** Lets the router of a home forward a TCP port, as its owner would set it up. */
  forward(home: string, port: number): void {
    const rule = `add rule inet home forwarded iifname "wan" tcp dport ${port} dnat ip to 192.168.1.10`
    run('ip', ['netns', 'exec', this.#name(`${home}r`), 'nft', rule])
  }

  /** Returns the rules with which the router of a home forwards ports. */
  forwarded(home: string): string[] {
    const list = ['netns', 'exec', this.#name(`${home}r`), 'nft', 'list chain inet home forwarded']
    return spawnSync('ip', list, { encoding: 'utf8' }).stdout.match(/dport .*/g) ?? []
  }

  /** Lets the router of a home reset all its TCP connections to an address, except one. */
  resetAllButOne(home: string, address: string): void {
    const list = [
      'netns',
      'exec',
      this.#name(home),
      'ss',
      '-Htn',
      'state',
      'established',
      'dst',
      address,
    ]
    const sockets = spawnSync('ip', list, { encoding: 'utf8' }).stdout
    for (const [, port] of [...sockets.matchAll(/192\.168\.1\.10:(\d+)/g)].slice(1)) {
      for (const side of ['sport', 'dport']) {
        const rule = `add rule inet home through tcp ${side} ${port} reject with tcp reset`
        run('ip', ['netns', 'exec', this.#name(`${home}r`), 'nft', rule])
      }
    }
  }

  /** Runs miniupnpd on the router of a home until the test ends. */
  async startUpnp(home: string, version: 1 | 2): Promise<void> {
    const folder = tempDir()
    const settings = {
      ext_ifname: 'wan',
      listening_ip: 'lan',
      ipv6_disable: 'yes',
      secure_mode: 'yes',
      force_igd_desc_v1: version === 1 ? 'yes' : 'no',
      upnp_table_name: 'home',
      upnp_nat_table_name: 'home',
      upnp_nat_chain: 'forwarded',
      upnp_forward_chain: 'upnp_filter',
      upnp_nat_postrouting_chain: 'upnp_out',
      uuid: '3d3cec3a-8cf0-11e0-98ee-001a6bd2d07b',
    }
    const lines = Object.entries(settings).map(([key, value]) => `${key}=${value}\n`)
    writeFileSync(join(folder, 'conf'), lines.join(''))
    const command = ['miniupnpd', '-d', '-f', join(folder, 'conf'), '-P', join(folder, 'pid')]
    const server = spawn('ip', ['netns', 'exec', this.#name(`${home}r`), ...command])
    cleanUp(() => void server.kill('SIGKILL'))
    let log = ''
    server.stderr.on('data', (bytes) => {
      log += bytes
    })
    await eventually('miniupnpd', () => log.includes('HTTP listening'))
  }

  /** The words with which a command on this host must begin. */
  prefix(name: string): string[] {
    // Unlike `ip netns exec`, this creates no mount namespace, so disks can come and go.
    return ['nsenter', `--net=/run/netns/${this.#name(name)}`]
  }

  #name(name: string): string {
    return `${this.#prefix}${name}`
  }

  #add(name: string): void {
    ip('netns', 'add', this.#name(name))
    this.#namespaces.push(this.#name(name))
    ip('-n', this.#name(name), 'link', 'set', 'lo', 'up')
  }

  /** Gives a host a public address. */
  #connect(name: string): string {
    const host = this.#hosts++
    const [net, inside] = [this.#name('net'), this.#name(name)]
    const port = `p${host}`
    ip('-n', net, 'link', 'add', port, 'type', 'veth', 'peer', 'name', 'wan', 'netns', inside)
    ip('-n', net, 'link', 'set', port, 'master', 'br0')
    ip('-n', net, 'link', 'set', port, 'up')
    const address = `${INTERNET}.${host}`
    ip('-n', inside, 'addr', 'add', `${address}/24`, 'dev', 'wan')
    ip('-n', inside, 'link', 'set', 'wan', 'up')
    return address
  }
}
