/** The service on Linux: a unit of systemd, of one user or of the whole machine. */
import { homedir } from 'node:os'
import { join } from 'node:path'
import { type ManagerInit, ManagerProgram, type ServiceManager, setFile } from './manager.js'
import { serviceSearchPath } from './search-path.js'

const UNIT = 'dps-node.service'
const NEEDS_ROOT = 'a service of the whole machine needs root: run the same command with sudo'

export class Systemd implements ServiceManager {
  readonly path: string
  readonly logCommand: string
  readonly #user: string | undefined
  readonly #searchPath: string
  readonly #systemctl: ManagerProgram
  readonly #loginctl: ManagerProgram

  /** @param user see {@link UnitInit} */
  constructor({ env }: ManagerInit, user: string | undefined) {
    const home = env.XDG_CONFIG_HOME || join(env.HOME || homedir(), '.config')
    const isSystem = user !== undefined
    const scope = isSystem ? [] : ['--user']
    this.path = join(isSystem ? '/etc/systemd/system' : join(home, 'systemd', 'user'), UNIT)
    this.logCommand = ['journalctl', ...scope, '-u dps-node'].join(' ')
    this.#user = user
    this.#searchPath = serviceSearchPath(env.PATH, ['/snap/bin'])
    this.#systemctl = new ManagerProgram(['systemctl', ...scope], env)
    this.#loginctl = new ManagerProgram(['loginctl'], env)
  }

  problem(): Promise<string | undefined> {
    return this.#systemctl.problem('systemd', 'show', '--property=Version')
  }

  isInstalled(): Promise<boolean> {
    return this.#systemctl.succeeds('cat', UNIT)
  }

  isRunning(): Promise<boolean> {
    return this.#systemctl.succeeds('is-active', UNIT)
  }

  async install(command: readonly string[]): Promise<string[]> {
    const user = this.#user
    const unit = unitText({ command, searchPath: this.#searchPath, ...(user && { user }) })
    await setFile(this.path, unit, NEEDS_ROOT)
    await this.#must('daemon-reload')
    await this.#must('enable', UNIT)
    // A restart also applies the new unit to a node that is already running.
    await this.#must('restart', UNIT)
    if (user === 'root') {
      return ['warning: the node runs as root; run this command with sudo as another user instead']
    }
    // Lets the services of the user run without a login, if that is allowed.
    if (user !== undefined || (await this.#loginctl.succeeds('enable-linger'))) return []
    return [
      'note: it starts when you log in; to start it with the machine: sudo loginctl enable-linger $USER',
    ]
  }

  async remove(): Promise<void> {
    await this.#must('disable', '--now', UNIT)
    await setFile(this.path, undefined, NEEDS_ROOT)
    await this.#must('daemon-reload')
  }

  #must(...args: string[]): Promise<void> {
    return this.#systemctl.must(args, `see: ${this.logCommand}`)
  }
}

export interface UnitInit {
  /** The program and its arguments, by absolute paths. */
  command: readonly string[]
  /** The value of `PATH`. */
  searchPath: string
  /** The user that the node runs as, in a unit of the whole machine. Undefined in a unit of one user. */
  user?: string
}

export function unitText({ command, searchPath, user }: UnitInit): string {
  const isSystem = user !== undefined
  const lines = [
    '[Unit]',
    'Description=dps-node, peer-to-peer storage',
    // The service managers of users don't know this target.
    ...(isSystem ? ['Wants=network-online.target', 'After=network-online.target'] : []),
    '',
    '[Service]',
    `Environment=${quoted(`PATH=${searchPath}`)}`,
    ...(isSystem ? [`User=${user}`] : []),
    `ExecStart=${command.map(quotedArgument).join(' ')}`,
    // No restart after `dps-node stop`. None after exit code 2 either, because invalid settings stay invalid.
    'Restart=on-failure',
    'RestartSec=5',
    'RestartPreventExitStatus=2',
    'TimeoutStopSec=120',
    'LimitNOFILE=65536',
    'NoNewPrivileges=yes',
    '',
    '[Install]',
    `WantedBy=${isSystem ? 'multi-user.target' : 'default.target'}`,
    '',
  ]
  return lines.join('\n')
}

/** Escapes a word for systemd, which gives `%`, `"` and `\` a meaning. */
function quoted(word: string): string {
  const escaped = word.replace(/[\\"]/g, '\\$&').replace(/%/g, '%%')
  return /^[\w@%+=:,./-]+$/.test(escaped) ? escaped : `"${escaped}"`
}

/** systemd expands `$` only in command lines. */
function quotedArgument(argument: string): string {
  return quoted(argument).replace(/\$/g, '$$$$')
}
