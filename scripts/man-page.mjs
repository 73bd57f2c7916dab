/** Makes the page for `man` from the help texts of the commands. The build writes it to `dist/`. */
import { helpTexts, loadDefinitions } from './help-texts.mjs'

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
  const [[, main], ...commands] = helpTexts(await loadDefinitions(root), 80)
  return [
    '.TH DPS-NODE 1 "" dps-node "User Commands"',
    '.SH NAME',
    'dps-node \\- join your computers into one place for your files',
    '.SH SYNOPSIS',
    ...block(main),
    '.SH COMMANDS',
    ...commands.flatMap(([name, help]) => [`.SS dps-node ${name}`, ...block(help)]),
    '.SH FILES',
    '.TP',
    '.I ~/.dps',
    'The data directory. Settings are stored in its config.toml file.',
    '.SH SEE ALSO',
    'The full documentation is in the docs folder of the package.',
    '',
  ].join('\n')
}
