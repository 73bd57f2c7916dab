/**
 * Manages the service on macOS as a launchd agent, which runs while its user is logged in. See
 * `man launchd.plist`.
 */

import { existsSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { homedir, userInfo } from 'node:os'
import { dirname, join } from 'node:path'
import { delay, posixWord, withDeadline } from '../../base/index.js'
import { LOG_FILE_VARIABLE } from '../output/log-rotation.js'
import {
  type ManagerInit,
  ManagerProgram,
  type ServiceManager,
  setFile,
  xmlText,
} from './manager.js'
import { serviceSearchPath } from './search-path.js'

const LABEL = 'dps-node'
/** Time, in seconds, that launchd waits between SIGTERM and SIGKILL. */
const STOP_S = 120
const POLL_MS = 100
/**
 * The folders in which Homebrew (on Apple silicon) and MacPorts install programs. On Intel Macs,
 * Homebrew uses `/usr/local`.
 */
const PACKAGE_FOLDERS = [
  '/opt/homebrew/bin',
  '/opt/homebrew/sbin',
  '/opt/local/bin',
  '/opt/local/sbin',
]

/** The {@link ServiceManager} for macOS, which installs a per-user launchd agent. */
export class Launchd implements ServiceManager {
  readonly path: string
  readonly logCommand: string
  readonly #logPath: string
  readonly #searchPath: string
  readonly #launchctl: ManagerProgram
  readonly #domain = `gui/${userInfo().uid}`
  readonly #target = `${this.#domain}/${LABEL}`
  readonly #signal: AbortSignal

  constructor({ env, signal }: ManagerInit) {
    const library = join(env.HOME || homedir(), 'Library')
    this.path = join(library, 'LaunchAgents', `${LABEL}.plist`)
    this.#logPath = join(library, 'Logs', 'dps-node.log')
    this.logCommand = `tail -f ${posixWord(this.#logPath)}`
    this.#searchPath = serviceSearchPath(env.PATH, PACKAGE_FOLDERS)
    this.#launchctl = new ManagerProgram(['launchctl'], env)
    this.#signal = signal
  }

  /** Returns why the user's launchd GUI domain can't be used, or undefined if it can. */
  problem(): Promise<string | undefined> {
    return this.#launchctl.problem('launchd in a desktop login session', 'print', this.#domain)
  }

  /** Checks whether the agent's plist file exists. */
  async isInstalled(): Promise<boolean> {
    return existsSync(this.path)
  }

  /** Checks whether launchd reports a running process for the agent. */
  async isRunning(): Promise<boolean> {
    const { code, output } = await this.#launchctl.run('print', this.#target)
    return code === 0 && /^\s*pid = \d/m.test(output)
  }

  /** Writes the plist, replaces any loaded agent, and starts it. Returns notes for the user. */
  async install(command: readonly string[]): Promise<string[]> {
    await mkdir(dirname(this.#logPath), { recursive: true })
    await setFile(this.path, plistText(command, this.#logPath, this.#searchPath))
    await this.#unload()
    await this.#launchctl.runOrThrow(['enable', this.#target])
    await this.#launchctl.runOrThrow(['bootstrap', this.#domain, this.path])
    return [
      'note: the service starts when you log in; macOS may ask whether "node" can access your folders and network',
    ]
  }

  /** Unloads the agent and deletes its plist. */
  async remove(): Promise<void> {
    await this.#unload()
    await setFile(this.path, undefined)
  }

  /**
   * Unloads the agent and waits until it is gone. `bootout` can return before the process has
   * exited, and `bootstrap` fails until it has.
   */
  async #unload(): Promise<void> {
    const isLoaded = () => this.#launchctl.succeeds('print', this.#target)
    if (!(await isLoaded())) return
    await this.#launchctl.run('bootout', this.#target)
    const untilGone = async (signal: AbortSignal) => {
      while (await isLoaded()) await delay(POLL_MS, { signal })
    }
    const what = `launchctl bootout ${this.#target}`
    await withDeadline((STOP_S + 10) * 1000, what, untilGone, { signal: this.#signal })
  }
}

/**
 * Returns the agent's plist. It restarts the program after a failure but not after `dps-node stop`,
 * and raises the open file limit from the default of 256.
 */
function plistText(command: readonly string[], logPath: string, searchPath: string): string {
  const string = (text: string) => `<string>${xmlText(text)}</string>`
  return `<?xml version="1.0" encoding="UTF-8"?>
<plist version="1.0">
<dict>
  <key>Label</key>${string(LABEL)}
  <key>ProgramArguments</key>
  <array>
    ${command.map(string).join('\n    ')}
  </array>
  <key>RunAtLoad</key><true/>
  <key>KeepAlive</key><dict><key>SuccessfulExit</key><false/></dict>
  <key>ThrottleInterval</key><integer>30</integer>
  <key>ExitTimeOut</key><integer>${STOP_S}</integer>
  <key>SoftResourceLimits</key><dict><key>NumberOfFiles</key><integer>10240</integer></dict>
  <key>EnvironmentVariables</key>
  <dict>
    <key>PATH</key>${string(searchPath)}
    <key>${LOG_FILE_VARIABLE}</key>${string(logPath)}
  </dict>
  <key>StandardOutPath</key>${string(logPath)}
  <key>StandardErrorPath</key>${string(logPath)}
</dict>
</plist>
`
}
