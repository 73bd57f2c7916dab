/** Types for the files that define commands. */
import type { Command } from 'commander'
import type { CliCommand } from '../api/context.js'

export interface HandlerSpec {
  /** Imports the code of the command, so that only the command that runs is loaded. */
  load(): Promise<CliCommand>
  /** True if the command also runs with invalid settings. */
  lenient?: boolean
}

/** The functions with which the files in this folder define commands. */
export interface Build {
  program: Command
  /** Sets the code that runs the command. */
  act(command: Command, load: () => Promise<CliCommand>, lenient?: boolean): Command
  /** Adds a command that runs code. @param usage its name and arguments, as in `put <local> <path>` */
  leaf(parent: Command, usage: string, doc: string, example: string): Command
  /**
   * Adds a command that only contains other commands, for example `cluster`.
   *
   * @param parent @default the program
   */
  group(name: string, doc: string, example: string, parent?: Command): Command
}
