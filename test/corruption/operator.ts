/** Plays the service manager and the person who looks after the faulty node. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Exit, Health, NodeProcess } from './node-process.js'

/**
 * A broken promise that waiting can't fix. Any other error of a check is retried until the
 * deadline.
 */
export class Violation extends Error {}

const ABNORMAL_EXITS_MAX = 2
/**
 * How long a check must keep failing before the operator follows a hint, because the node may heal
 * by itself.
 */
const GRACE_MS = 1_500

const WORD = String.raw`(?:'[^']*'|"[^"]*"|\\.|[^\s'",;\\])+`
/** A command in a hint follows a colon or "or", and ends at a comma, a semicolon, "and" or "or". */
const COMMAND = new RegExp(`(?<=: | or )(?:dps-node|cp|mv|rm)(?: (?!or |and )${WORD})+`, 'g')
/** These commands only inform, start or stop the node, or give up instead of repairing it. */
const NOT_A_REPAIR =
  /^dps-node (--|start|stop|status|diag|salvage|repair|vault|config (check|show)|\w+ (ls|status)|verify(?!.* --repair)|recover(?!.* --force))/

export interface Advice {
  message: string
  hint?: string
}

/** Returns the first command in a hint that is meant to repair the node. */
function repairIn({ hint = '' }: Advice): string | undefined {
  return hint.match(COMMAND)?.find((command) => !NOT_A_REPAIR.test(command))
}

export const needsStop = ({ hint = '' }: Advice) =>
  /\bstop (the|this) node|dps-node stop/i.test(hint)

export class Operator {
  /**
   * The exit code or signal of each exit that nobody asked for, unless its error named the command
   * that was run.
   */
  readonly abnormalExits: (number | string)[] = []
  /** The one command that was run, and the message whose hint named it. */
  repair: { command: string; message: string } | undefined
  /**
   * All problems that `/health` has reported, the errors of failed starts, and the output of the
   * command.
   */
  readonly told = new Set<string>()
  readonly #node: NodeProcess
  readonly #init: { flags: string[]; mayRepair: boolean; timeoutMs: number }
  #isExitExpected = true

  constructor(node: NodeProcess, init: { flags: string[]; mayRepair: boolean; timeoutMs: number }) {
    this.#node = node
    this.#init = init
  }

  /** The number of abnormal exits and commands so far. */
  get incidents(): number {
    return this.abnormalExits.length + (this.repair ? 1 : 0)
  }

  /** Starts the node unless it is running, and again after each exit. */
  async keepRunning(): Promise<void> {
    const node = this.#node
    while (!node.isRunning) {
      if (!this.#isExitExpected) await this.#handleExit(node.exit!)
      this.#isExitExpected = false
      await node.start(this.#init.flags)
    }
  }

  async stop(): Promise<void> {
    const exit = await this.#node.stop()
    if (!this.#isExitExpected && exit?.status !== 0) this.#countExit(exit!)
    this.#isExitExpected = true
  }

  async health(): Promise<Health> {
    const health = await this.#node.health()
    for (const { message, hint } of health.problems) this.told.add(`${message}: ${hint}`)
    return health
  }

  /**
   * Repeats a check until it passes. Meanwhile it restarts the node, and follows a hint of
   * `/health`.
   *
   * @throws Violation if the check throws one, or still fails at the deadline
   */
  async eventually<T>(what: string, check: () => Promise<T>): Promise<T> {
    let failingSince: number | undefined
    for (;;) {
      const before = this.incidents
      await this.keepRunning()
      if (this.incidents > before) failingSince = undefined
      try {
        return await check()
      } catch (error) {
        if (error instanceof Violation) throw error
        failingSince ??= performance.now()
        const failingMs = performance.now() - failingSince
        const { problems = [] } = (await this.health().catch(() => undefined)) ?? {}
        const advice = problems.find(repairIn)
        if (advice && this.#canRepair && failingMs > GRACE_MS) {
          await this.#follow(advice)
          failingSince = undefined
        } else if (failingMs > this.#init.timeoutMs) {
          const shown = advice ?? problems[0]
          const health = shown ? `health says "${textOf(shown)}"` : 'health reports no problem'
          throw new Violation(`${what}: ${(error as Error).message}; ${health}`)
        } else await delay(Math.min(1_000, 100 + failingMs / 4))
      }
    }
  }

  get #canRepair(): boolean {
    return this.#init.mayRepair && this.repair === undefined
  }

  async #handleExit(exit: Exit): Promise<void> {
    const error = errorOf(exit)
    if (error) this.told.add(textOf(error))
    if (error && repairIn(error) && this.#canRepair) await this.#follow(error)
    else this.#countExit(exit)
  }

  #countExit(exit: Exit): void {
    if (this.abnormalExits.push(exit.status) <= ABNORMAL_EXITS_MAX) return
    const error = errorOf(exit)
    throw new Violation(
      `the node keeps exiting: ${error ? textOf(error) : exit.stderr.trim().split('\n').at(-1)}`,
    )
  }

  async #follow(advice: Advice): Promise<void> {
    const command = repairIn(advice)!
    this.repair = { command, message: textOf(advice) }
    const mustStop = needsStop(advice) || !command.startsWith('dps-node')
    if (mustStop && this.#node.isRunning) await this.stop()
    const { status, stdout, stderr } = await this.#node.paste(command)
    this.told.add(stdout + stderr)
    // 3 means that the command has finished, and that something is missing.
    if (status !== 0 && status !== 3)
      throw new Violation(`the command in the hint ended with ${status}: ${stderr.slice(-400)}`)
  }
}

const textOf = ({ message, hint }: Advice) => (hint ? `${message} (hint: ${hint})` : message)

/** Returns the error that the program has printed before it exited. */
function errorOf({ stderr }: Exit): Advice | undefined {
  const json = stderr.match(/^\{"error":.*$/gm)?.at(-1)
  if (json !== undefined) return JSON.parse(json).error
  const [, message, hint = ''] = /^error: (.*)(?:\nhint: (.*))?/m.exec(stderr) ?? []
  return message === undefined ? undefined : { message, hint }
}
