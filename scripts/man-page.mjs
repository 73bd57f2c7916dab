/** Makes the page for `man` from the help texts of the commands. The build writes it to `dist/`. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { build } from 'esbuild'

/** Compiles the definitions of the commands. The code that runs them is imported dynamically, and isn't needed. */
async function loadProgram(root) {
  const outfile = join(root, 'dist', `.program-${process.pid}.mjs`)
  const setup = ({ onResolve }) =>
    onResolve({ filter: /^/ }, ({ kind }) =>
      kind === 'dynamic-import' ? { external: true } : undefined,
    )
  await build({
    absWorkingDir: root,
    entryPoints: ['src/cli/program/program.ts'],
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
    packages: 'external',
    plugins: [{ name: 'no-handlers', setup }],
  })
  return await import(pathToFileURL(outfile)).finally(() => rmSync(outfile))
}

/** The texts of all commands, as `[name, help]`. The first ones are `--help` and `help all`. */
async function helpTexts(root) {
  const { buildProgram } = await loadProgram(root)
  const written = []
  const out = { write: (text) => written.push(text), columns: 80 }
  const helpOf = (command, words) => {
    command.outputHelp()
    const help = written.splice(0).join('')
    const visible = command.createHelp().visibleCommands(command)
    const below = visible.filter((child) => child.name() !== 'help')
    return [
      [words.join(' '), help],
      ...below.flatMap((child) => helpOf(child, [...words, child.name()])),
    ]
  }
  const program = buildProgram({ out, colors: { out: false, err: false }, invoke() {} })
  const [[, first], ...commands] = helpOf(program, [])
  await program.parseAsync(['help', 'all'], { from: 'user' })
  return [['', first], ['help all', written.join('')], ...commands]
}

/** Without the options that all commands have. */
const short = (text) => text.replace(/^Global Options:\n(.+\n)+\n?/m, '').trimEnd()

/** Lines as they are. A dot or quote at the beginning would be a command of roff. */
function block(text) {
  const lines = text.split('\n').map((line) => {
    return line
      .replaceAll('\\', '\\e')
      .replaceAll('-', '\\-')
      .replace(/^(?=[.'])/, '\\&')
  })
  return ['.nf', ...lines, '.fi']
}

export async function manPage(root) {
  const [[, main], ...commands] = await helpTexts(root)
  return [
    '.TH DPS-NODE 1 "" dps-node "User Commands"',
    '.SH NAME',
    'dps-node \\- join your computers into one place for your files',
    '.SH SYNOPSIS',
    ...block(short(main)),
    '.SH COMMANDS',
    ...commands.flatMap(([name, help]) => [`.SS dps-node ${name}`, ...block(short(help))]),
    '.SH FILES',
    '.TP',
    '.I ~/.dps',
    'The data directory. It contains the settings in config.toml.',
    '.SH SEE ALSO',
    'The folder docs of the package.',
    '',
  ].join('\n')
}
