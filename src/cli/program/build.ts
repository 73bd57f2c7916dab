/** Types shared by the files that define commands. */
import type { Command } from 'commander'
import type { CliCommand } from '../api/context.js'

export interface HandlerSpec {
  /**
   * Lazily imports the command's handler, so that only the code of the command being run is loaded.
   */
  load(): Promise<CliCommand>
  /** True if the command can run even when the settings are invalid. */
  lenient?: boolean
}

/** The helpers that the files in this folder use to define commands. */
export interface Build {
  program: Command
  /**
   * Attaches a lazily loaded handler to a command. If `lenient` is true, the command runs even when
   * the settings are invalid.
   */
  act(command: Command, load: () => Promise<CliCommand>, lenient?: boolean): Command
  /**
   * Adds a command with its description and a usage example.
   *
   * @param usage the command's name and arguments, as in `put <local> <path>`
   */
  leaf(parent: Command, usage: string, doc: string, example: string): Command
  /**
   * Adds a command that only groups subcommands, such as `cluster`.
   *
   * @param parent the command to add it to; defaults to the program itself
   */
  group(name: string, doc: string, example: string, parent?: Command): Command
}
