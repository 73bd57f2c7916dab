/**
 * Runs a node as the image of `deploy/Dockerfile` would, without a container engine: with the
 * image's command and environment, as its user, on a host of its own, and with a read-only root.
 * Needs root on Linux.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { Hosts } from './hosts.js'
import { ensureBuilt, ROOT } from './processes.js'
import { cleanUp, endsWithTest, eventually, tempDir } from './temp.js'

const dockerfile = readFileSync(join(ROOT, 'deploy/Dockerfile'), 'utf8').replaceAll('\\\n', '')
const instruction = (pattern: RegExp) => pattern.exec(dockerfile)![1]!

export const IMAGE = {
  env: Object.fromEntries(
    instruction(/^ENV (.*)/m)
      .split(/ +/)
      .map((pair) => pair.split('=')),
  ),
  command: JSON.parse(instruction(/^CMD (.*)/m)) as string[],
  healthCheck: JSON.parse(instruction(/^HEALTHCHECK .* CMD (.*)/m)) as string[],
  /** That of the user `node`. */
  uid: 1000,
}

/**
 * Arguments: the shared folder, the project, Node.js, the volume, the user, and then the command.
 */
const ENTER = `set -e
mount --bind "$2" "$1/app"; mount --bind "$3" "$1/bin/node"; mount --bind "$1/hosts" /etc/hosts
mount --bind "$4" "$1/data"; mount -t tmpfs tmpfs "$1/tmp"; mount -o remount,bind,ro /
cd /; user=$5; shift 5
exec setpriv --reuid "$user" --regid "$user" --clear-groups --no-new-privs "$@"`

export interface Container {
  /** Runs a command in the container, and returns its output. Rejects if it fails. */
  exec(...command: string[]): Promise<string>
  /** What the node has printed so far. */
  log(): string
  /** Resolves with the exit code. */
  stop(): Promise<number | null>
  /** Resolves when the probe succeeds. The error contains the log of the container. */
  until(what: string, probe: () => Promise<unknown>): Promise<void>
}

export interface ContainerInit {
  /** Its name in the network. It has the address of this host from now on. */
  dnsName: string
  host: number
  volume: string
  env: Record<string, string>
}

export class Containers {
  readonly hosts: Hosts
  readonly #folder = tempDir('dps-image-')
  readonly #addresses = new Map([['localhost', '127.0.0.1']])

  constructor(hostCount: number) {
    ensureBuilt()
    this.hosts = new Hosts(hostCount, cleanUp)
    const folder = this.#folder
    chmodSync(folder, 0o755)
    for (const name of ['app', 'bin', 'data', 'tmp']) mkdirSync(join(folder, name))
    writeFileSync(join(folder, 'bin/node'), '')
    const program = `#!/bin/sh\nexec node ${folder}/app/bin/dps-node.cjs "$@"\n`
    writeFileSync(join(folder, 'bin/dps-node'), program, { mode: 0o755 })
  }

  /**
   * Runs a program of this machine on a host that knows the names of the containers, and returns
   * its output.
   */
  async run(host: number, env: Record<string, string>, command: string[]): Promise<string> {
    const bind = `mount --bind ${this.#folder}/hosts /etc/hosts && exec "$@"`
    const [enter, ...args] = [...this.hosts.prefix(host), 'unshare', '--mount', 'sh', '-c', bind]
    const options = { env: { ...env, PATH: process.env.PATH, HOME: tempDir() } }
    return (await promisify(execFile)(enter!, [...args, 'sh', ...command], options)).stdout
  }

  start({ dnsName, host, volume, env: own }: ContainerInit): Container {
    const folder = this.#folder
    this.#addresses.set(dnsName, this.hosts.address(host))
    const lines = [...this.#addresses].map(([name, address]) => `${address} ${name}\n`)
    writeFileSync(join(folder, 'hosts'), lines.join(''))
    const [enter, ...args] = [
      ...this.hosts.prefix(host),
      ...['unshare', '--mount', 'sh', '-c', ENTER, 'sh'],
      ...[folder, ROOT, process.execPath, volume, `${IMAGE.uid}`],
    ] as [string, ...string[]]
    const env = {
      ...IMAGE.env,
      ...own,
      DPS_PATH: join(folder, own.DPS_PATH ?? IMAGE.env.DPS_PATH),
      PATH: `${folder}/bin:/usr/bin:/bin`,
      HOME: '/home/node',
      TMPDIR: `${folder}/tmp`,
    }
    const child = spawn(enter, [...args, ...IMAGE.command], { env: { ...env, ...endsWithTest() } })
    cleanUp(async () => void (await end(child, 'SIGKILL')))
    let log = ''
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (log += text))
    return {
      exec: async (...command) =>
        (await promisify(execFile)(enter, [...args, ...command], { env })).stdout,
      log: () => log,
      stop: () => end(child, 'SIGTERM'),
      until: async (what, probe) => {
        const isOver = async () => child.exitCode !== null || (await probe()) !== false
        const failure = await eventually(what, isOver, { timeoutMs: 90_000, everyMs: 250 }).then(
          () => (child.exitCode === null ? undefined : `exit code ${child.exitCode}`),
          (error) => `${error.message}: ${error.cause}`,
        )
        if (failure !== undefined) throw new Error(`${dnsName}: ${failure}\n${log.slice(-4_000)}`)
      },
    }
  }
}

async function end(child: ChildProcess, signal: NodeJS.Signals): Promise<number | null> {
  if (child.exitCode === null && child.signalCode === null) {
    const ended = once(child, 'exit')
    child.kill(signal)
    await ended
  }
  return child.exitCode
}
