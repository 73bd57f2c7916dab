/**
 * Reads the help of all commands from the sources, for the page for `man` and for the reference.
 */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { build } from 'esbuild'

const DEFINITIONS = `
export { allHelp } from './src/cli/program/help.ts'
export { HELP_NOTES } from './src/cli/program/help-notes.ts'
export { buildProgram } from './src/cli/program/program.ts'
export { PROBLEM_KINDS } from './src/health/kinds.ts'
export { ACTIONS } from './src/health/problem.ts'
export { settingsMarkdown } from './src/config/config.ts'`

/**
 * Compiles the definitions of commands and settings. The code that runs them is imported
 * dynamically, and isn't needed.
 */
export async function loadDefinitions(root) {
  const outfile = join(root, 'dist', `.program-${process.pid}.mjs`)
  const setup = ({ onResolve }) =>
    onResolve({ filter: /^/ }, ({ kind }) =>
      kind === 'dynamic-import' ? { external: true } : undefined,
    )
  await build({
    absWorkingDir: root,
    stdin: { contents: DEFINITIONS, resolveDir: root },
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
    packages: 'external',
    plugins: [{ name: 'no-handlers', setup }],
  })
  return await import(pathToFileURL(outfile)).finally(() => rmSync(outfile))
}

/**
 * The texts of all commands, as `[words, help, command]`, in the order of `help all`. The first two
 * are `--help` and `help all`. Only that one has the options that all commands share.
 */
export function helpTexts({ allHelp, buildProgram, HELP_NOTES }, columns) {
  const written = []
  const program = buildProgram({
    out: { write: (text) => written.push(text), columns },
    colors: { out: false, err: false },
    notes: HELP_NOTES,
    invoke() {},
  })
  const helpOf = (command, words) => {
    command.outputHelp()
    const help = written.splice(0).join('')
    const own = help.replace(/^Global Options:\n(.+\n)+\n?|^ {2}-h, --help .*\n/gm, '')
    return [
      [words.join(' '), own.replace('Options:\n\n', '').trimEnd(), command],
      ...command.commands.flatMap((child) => helpOf(child, [...words, child.name()])),
    ]
  }
  const all = allHelp(program).trimEnd()
  const [first, ...commands] = helpOf(program, [])
  return [first, ['help all', all, program], ...commands]
}
