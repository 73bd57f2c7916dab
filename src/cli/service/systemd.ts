/** Manages the service on Linux as a systemd unit, either per user or system-wide. */
import { homedir } from 'node:os'
import { join } from 'node:path'
import { type ManagerInit, ManagerProgram, type ServiceManager, setFile } from './manager.js'
import { serviceSearchPath } from './search-path.js'

const UNIT = 'dps-node.service'
const NEEDS_ROOT = 'a system-wide service requires root; run the same command with sudo'

/** The {@link ServiceManager} for Linux, which installs a systemd unit. */
export class Systemd implements ServiceManager {
  readonly path: string
  readonly logCommand: string
  readonly #user: string | undefined
  readonly #searchPath: string
  readonly #systemctl: ManagerProgram
  readonly #loginctl: ManagerProgram

  /**
   * Creates the manager for a per-user or system-wide unit.
   *
   * @param user the user that a system-wide unit runs as; undefined for a per-user unit (see
   *   {@link UnitInit})
   */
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

  /** Returns why systemd can't be used, or undefined if it can. */
  problem(): Promise<string | undefined> {
    return this.#systemctl.problem('systemd', 'show', '--property=Version')
  }

  /** Checks whether systemd knows the unit. */
  isInstalled(): Promise<boolean> {
    return this.#systemctl.succeeds('cat', UNIT)
  }

  /** Checks whether the unit is active. */
  isRunning(): Promise<boolean> {
    return this.#systemctl.succeeds('is-active', UNIT)
  }

  /**
   * Writes, enables and starts the unit. For a per-user unit, it also tries to enable lingering so
   * that the service starts at boot. Returns notes for the user.
   */
  async install(command: readonly string[]): Promise<string[]> {
    const user = this.#user
    const unit = unitText({ command, searchPath: this.#searchPath, ...(user && { user }) })
    await setFile(this.path, unit, NEEDS_ROOT)
    await this.#must('daemon-reload')
    await this.#must('enable', UNIT)
    // Use `restart`, so that the new unit also applies to a node that is already running.
    await this.#must('restart', UNIT)
    if (user === 'root') {
      return ['warning: the node runs as root; run this command with sudo as another user instead']
    }
    // Lingering lets the user's services run without a login session, but enabling it may not be
    // permitted.
    if (user !== undefined || (await this.#loginctl.succeeds('enable-linger'))) return []
    return [
      'note: the service starts when you log in; to start it at boot, run: sudo loginctl enable-linger $USER',
    ]
  }

  /** Stops and disables the unit, and deletes its file. */
  async remove(): Promise<void> {
    await this.#must('disable', '--now', UNIT)
    await setFile(this.path, undefined, NEEDS_ROOT)
    await this.#must('daemon-reload')
  }

  #must(...args: string[]): Promise<void> {
    return this.#systemctl.runOrThrow(args, `see: ${this.logCommand}`)
  }
}

export interface UnitInit {
  /** The program and its arguments, with absolute paths. */
  command: readonly string[]
  /** The value of `PATH`. */
  searchPath: string
  /** The user that the node runs as in a system-wide unit. Undefined for a per-user unit. */
  user?: string
}

/** Returns the contents of the systemd unit file. */
export function unitText({ command, searchPath, user }: UnitInit): string {
  const isSystem = user !== undefined
  const lines = [
    '[Unit]',
    'Description=dps-node, peer-to-peer storage',
    // Per-user systemd instances don't have this target.
    ...(isSystem ? ['Wants=network-online.target', 'After=network-online.target'] : []),
    '',
    '[Service]',
    `Environment=${quoted(`PATH=${searchPath}`)}`,
    ...(isSystem ? [`User=${user}`] : []),
    `ExecStart=${command.map(quotedArgument).join(' ')}`,
    // Don't restart after `dps-node stop`, or after exit code 2, because invalid settings won't fix
    // themselves.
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

/** Quotes a word for a systemd unit file, in which `%`, `"` and `\` are special characters. */
function quoted(word: string): string {
  const escaped = word.replace(/[\\"]/g, '\\$&').replace(/%/g, '%%')
  return /^[\w@%+=:,./-]+$/.test(escaped) ? escaped : `"${escaped}"`
}

/**
 * Quotes a command-line argument for a systemd unit file. It also escapes `$`, which systemd
 * expands only in command lines.
 */
function quotedArgument(argument: string): string {
  return quoted(argument).replace(/\$/g, '$$$$')
}
