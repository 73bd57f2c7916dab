/**
 * Manages the service on Windows as a Task Scheduler task, which starts when its user logs in.
 * Unlike the other services, it doesn't record a `PATH`, because a task inherits the one that
 * installers maintain in the user's registry.
 */

import { homedir, userInfo } from 'node:os'
import { join } from 'node:path'
import { asNodeFlags, windowsWord } from '../../base/index.js'
import { LOG_BYTES_MAX, LOG_FILE_VARIABLE } from '../output/log-rotation.js'
import {
  type ManagerInit,
  ManagerProgram,
  type ServiceManager,
  setFile,
  xmlText,
} from './manager.js'

/** The {@link ServiceManager} for Windows, which installs a scheduled task that runs at login. */
export class TaskScheduler implements ServiceManager {
  readonly path: string
  readonly logCommand: string
  readonly #init: ManagerInit
  readonly #schtasks: ManagerProgram
  readonly #keeperPath: string
  readonly #logPath: string
  /** The user's name, including the domain if there is one. */
  readonly #user: string
  /** The task's name. It includes the user name, because task names are shared by all users. */
  readonly #name: string

  constructor(init: ManagerInit) {
    const { env } = init
    // Don't use the neighbouring `dps-node` folder, which is a cache.
    const folder = join(env.LOCALAPPDATA || join(homedir(), 'AppData', 'Local'), 'dps-node-service')
    const user = env.USERNAME || userInfo().username
    this.#init = init
    this.path = join(folder, 'task.xml')
    this.#keeperPath = join(folder, 'keeper.cjs')
    this.#logPath = join(folder, 'dps-node.log')
    this.logCommand = `type ${windowsWord(this.#logPath)}`
    this.#user = env.USERDOMAIN ? `${env.USERDOMAIN}\\${user}` : user
    this.#name = `dps-node-${user.replace(/[^\p{L}\p{N}_-]/gu, '_')}`
    this.#schtasks = new ManagerProgram(['schtasks'], env)
  }

  /** Returns why the Task Scheduler can't be used, or undefined if it can. */
  problem(): Promise<string | undefined> {
    return this.#schtasks.problem('the Task Scheduler', '/?')
  }

  /** Checks whether the task exists. */
  isInstalled(): Promise<boolean> {
    return this.#schtasks.succeeds('/Query', '/TN', this.#name)
  }

  /**
   * Checks whether the task is running. This uses PowerShell, because `schtasks` only prints the
   * state in the user's language.
   */
  isRunning(): Promise<boolean> {
    const powershell = ['powershell', '-NoProfile', '-NonInteractive', '-Command']
    const test = `if ((Get-ScheduledTask -TaskName '${this.#name}').State -ne 'Running') { exit 3 }`
    return new ManagerProgram(powershell, this.#init.env).succeeds(test)
  }

  /**
   * Writes the supervisor script and the task definition, then registers and starts the task.
   * Returns notes for the user.
   */
  async install(command: readonly string[]): Promise<string[]> {
    await this.#end()
    await setFile(this.#keeperPath, keeperText(command, this.#logPath))
    const task = taskText(this.#user, [command[0]!, ...asNodeFlags(), this.#keeperPath])
    // `schtasks` expects UTF-16 with a byte order mark.
    await setFile(this.path, Buffer.from(`\ufeff${task}`, 'utf16le'))
    await this.#schtasks.runOrThrow(['/Create', '/TN', this.#name, '/XML', this.path, '/F'])
    await this.#schtasks.runOrThrow(['/Run', '/TN', this.#name])
    return ['note: the service starts when you log in']
  }

  /** Stops and unregisters the task, and deletes its definition and supervisor script. */
  async remove(): Promise<void> {
    await this.#end()
    await this.#schtasks.runOrThrow(['/Delete', '/TN', this.#name, '/F'])
    for (const path of [this.path, this.#keeperPath]) await setFile(path, undefined)
  }

  /**
   * Stops the task if it is running. The node is asked to stop gracefully first, because `/End`
   * kills the process.
   */
  async #end(): Promise<void> {
    if (!(await this.isRunning())) return
    await this.#init.stop()
    await this.#schtasks.run('/End', '/TN', this.#name)
  }
}

/**
 * Returns the source of the supervisor script that the task runs.
 *
 * The Task Scheduler neither logs a task's output nor restarts it when its program fails, so the
 * script does both. Like the systemd unit, it doesn't restart after `dps-node stop`, or after exit
 * code 2, because invalid settings won't fix themselves.
 */
function keeperText([program, ...args]: readonly string[], logPath: string): string {
  return `// Written by: dps-node service install
const { spawn } = require('node:child_process')
const fs = require('node:fs')
const path = ${JSON.stringify(logPath)}
function run() {
  // The program does this too, but may fail before it gets there.
  try {
    if (fs.statSync(path).size >= ${LOG_BYTES_MAX}) fs.renameSync(path, path + '.1')
  } catch {}
  const log = fs.openSync(path, 'a')
  const env = { ...process.env, ${LOG_FILE_VARIABLE}: path }
  const options = { env, stdio: ['ignore', log, log], windowsHide: true }
  spawn(${JSON.stringify(program)}, ${JSON.stringify(args)}, options).on('exit', (code) => {
    if (code !== 0 && code !== 2) setTimeout(run, 5000)
  })
  fs.closeSync(log)
}
run()
`
}

/**
 * Returns the task's XML definition. It overrides the defaults, under which a task doesn't run on
 * battery power, is stopped after three days, and has low I/O priority. `conhost --headless` gives
 * the program a console without a window.
 *
 * @param paths the paths of the program and its script. They need no escaping, because Windows
 *   paths can't contain quotes
 */
function taskText(user: string, paths: readonly string[]): string {
  const userId = `<UserId>${xmlText(user)}</UserId>`
  const quoted = paths.map((path) => `"${path}"`).join(' ')
  return `<?xml version="1.0" encoding="UTF-16"?>
<Task version="1.2" xmlns="http://schemas.microsoft.com/windows/2004/02/mit/task">
  <RegistrationInfo><Description>dps-node, peer-to-peer storage</Description></RegistrationInfo>
  <Triggers><LogonTrigger><Enabled>true</Enabled>${userId}</LogonTrigger></Triggers>
  <Principals>
    <Principal id="Author">${userId}<LogonType>InteractiveToken</LogonType><RunLevel>LeastPrivilege</RunLevel></Principal>
  </Principals>
  <Settings>
    <MultipleInstancesPolicy>IgnoreNew</MultipleInstancesPolicy>
    <DisallowStartIfOnBatteries>false</DisallowStartIfOnBatteries>
    <StopIfGoingOnBatteries>false</StopIfGoingOnBatteries>
    <ExecutionTimeLimit>PT0S</ExecutionTimeLimit>
    <Priority>5</Priority>
  </Settings>
  <Actions Context="Author">
    <Exec>
      <Command>%SystemRoot%\\System32\\conhost.exe</Command>
      <Arguments>--headless ${xmlText(quoted)}</Arguments>
    </Exec>
  </Actions>
</Task>
`
}
