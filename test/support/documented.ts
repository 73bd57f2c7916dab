/**
 * Runs the commands that a page of the documentation shows, in their order, as a reader would paste
 * them.
 *
 * - A block with the language `sh` contains commands. In a `console` block, they follow `$ `, and
 *   the other lines are their output. Each of these lines must appear.
 * - `…` in the output stands for any text. In a command, `z…` stands for the last printed word that
 *   begins with `z`.
 * - `<!-- on nas -->` before a block runs it on this node, `<!-- not run: REASON -->` leaves it
 *   out.
 * - A `python` block is a program. After `<!-- saved as NAME -->`, a block is written to this file
 *   and not run.
 * - `<!-- the output is an example -->` runs the commands, and doesn't compare their output.
 * - A command may fail if its output has a line that begins with `error:`.
 * - A line that ends with `# on the NAME` or `# on the NAME machine` runs on this node.
 * - A command that starts a node or a relay returns when that is ready, as if it ran in a terminal
 *   of its own.
 * - `<!-- repeated until the output fits -->` is for blocks that only read, and show what becomes
 *   true soon.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { BIN, ensureBuilt, ROOT } from './processes.js'
import { CACHE, endsWithTest, tempDir } from './temp.js'

/** Longest time for which a block is repeated. */
const REPEAT_MS = 60_000
/** Leaves the CPU to the nodes. */
const REPEAT_PAUSE_MS = 500

export interface CommandBlock {
  /** Line of the first command in the file. */
  line: number
  /** Name of the node. Undefined: the first one. */
  on: string | undefined
  /** Why the test doesn't run the block. */
  notRun: string | undefined
  isRepeated: boolean
  /** The file to which the block is written. */
  savedAs: string | undefined
  isPython: boolean
  commands: string
  output: string[]
}

export function commandBlocks(markdown: string): CommandBlock[] {
  const pattern = /(?:<!-- ([^\n]*) -->\n)?^ *```(sh|console|python)\n(.*?)^ *```$/gms
  return [...markdown.matchAll(pattern)].map((match) => {
    const [all, note = '', language, text] = match as unknown as string[]
    const before = markdown.slice(0, match.index + all!.indexOf('```'))
    const lines = text!
      .trimEnd()
      .split('\n')
      .map((line) => (language === 'python' ? line : line.trimStart()))
    const isCommand = (line: string) => language !== 'console' || line.startsWith('$ ')
    return {
      line: before.split('\n').length + 1,
      on: /^on ([\w-]+)$/.exec(note)?.[1],
      notRun: /^not run: (.+)$/.exec(note)?.[1],
      isRepeated: note === 'repeated until the output fits',
      savedAs: /^saved as (\S+)$/.exec(note)?.[1],
      isPython: language === 'python',
      commands: lines
        .filter(isCommand)
        .map((line) => line.replace(/^\$ /, ''))
        .join('\n'),
      output: note === 'the output is an example' ? [] : lines.filter((line) => !isCommand(line)),
    }
  })
}

/** Replaces each shortened word by the last one of the output that begins in the same way. */
export function completeWords(commands: string, seen: string): string {
  return commands.replace(/([\w:/.-]+)…/g, (short, begin: string) => {
    const words = seen.split(/\s+/).filter((word) => word.startsWith(begin))
    return words.at(-1) ?? short
  })
}

/**
 * Whether the output has this line. `…` stands for any text, and the width of spaces doesn't
 * matter.
 */
export function hasLine(output: string, line: string): boolean {
  const parts = line
    .split('…')
    .map((part) => part.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&').replace(/\s+/g, '\\s+'))
  return new RegExp(`^ *${parts.join('.*')}\\s*$`, 'm').test(output)
}

export interface PageInit {
  /** Nodes by name. Commands start in the home directory, after the words of `prefix`. */
  nodes: Record<string, { dataDir: string; home: string; prefix?: readonly string[] }>
  /**
   * Replaces what this machine doesn't have, for example `/mnt` or a fixed port, in the text of the
   * page.
   */
  adapt?: (page: string) => string
}

/** @returns the problems, each with the place in the page and the output of the commands */
export async function runPage(page: string, { nodes, adapt }: PageInit): Promise<string[]> {
  const text = readFileSync(join(ROOT, page), 'utf8')
  const bin = programs()
  const problems: string[] = []
  let seen = ''
  for (const block of commandBlocks(adapt?.(text) ?? text).flatMap(steps)) {
    if (block.notRun !== undefined) continue
    const name = block.on ?? Object.keys(nodes)[0]!
    const { dataDir, home, prefix = [] } = nodes[name]!
    const commands = completeWords(block.commands, seen)
    if (block.savedAs !== undefined) {
      writeFileSync(join(home, block.savedAs), `${commands}\n`)
      continue
    }
    const env = {
      ...apiOf(dataDir),
      ...endsWithTest(),
      HOME: home,
      // With the code that was compiled in other tests.
      XDG_CACHE_HOME: CACHE,
      PATH: `${bin}:${process.env.PATH}`,
      DPS_PATH: dataDir,
      DPS_COMMAND: 'dps-node',
      DPS_NETWORK_MDNS: 'false',
      NO_COLOR: '1',
      TZ: 'UTC',
    }
    const command = block.isPython ? ['python3', '-c'] : ['bash', '-euo', 'pipefail', '-c']
    const mayFail = block.output.some((line) => line.startsWith('error:'))
    const deadline = performance.now() + (block.isRepeated ? REPEAT_MS : 0)
    let problem: string | undefined
    do {
      if (problem !== undefined) await sleep(REPEAT_PAUSE_MS)
      const { code, output } = await run([...prefix, ...command, commands], { cwd: home, env })
      seen += output
      const missing = block.output.find((line) => !hasLine(output, line))
      const hasFailed = code !== 0 && !mayFail
      const what = hasFailed ? `exit ${code}` : missing && `no line ${JSON.stringify(missing)}`
      problem = what && `${page}:${block.line} on ${name}: ${what}\n${commands}\n---\n${output}`
    } while (problem !== undefined && performance.now() < deadline)
    if (problem !== undefined) problems.push(problem)
  }
  return problems
}

/** Splits a block into its commands if one of them may need the output of another. */
function steps(block: CommandBlock): CommandBlock[] {
  if (block.isPython || block.output.length > 0 || !block.commands.includes('…')) return [block]
  return block.commands.split(/(?<!\\)\n/).map((commands) => {
    const on = /# on the (\w+)/.exec(commands)?.[1] ?? block.on
    return { ...block, on, commands }
  })
}

/** The variables of the API reference. Empty while no node runs. */
function apiOf(dataDir: string): Record<string, string> {
  const file = join(dataDir, 'api.json')
  if (!existsSync(file)) return {}
  const { url, token } = JSON.parse(readFileSync(file, 'utf8'))
  return { API: url, TOKEN: token }
}

/** Returns a folder with `dps-node`, `npx` and `npm`. */
function programs(): string {
  ensureBuilt()
  const bin = tempDir('dps-bin-')
  const program = `"${process.execPath}" "${BIN}"`
  script(
    join(bin, 'dps-node'),
    `case "$*" in "relay serve"*) ;; [a-z]*) exec ${program} "$@" ;; esac
    export DPS_NETWORK_LISTEN=/ip4/127.0.0.1/tcp/0 DPS_API_LISTEN=127.0.0.1:0
    log=$(mktemp "${bin}/log.XXXXXX")
    ${program} "$@" >"$log" 2>&1 &
    while ! grep -q '^Daemon is ready' "$log" && kill -0 $!; do sleep 0.05; done
    cat "$log"
    kill -0 $!`,
  )
  script(join(bin, 'npx'), 'exec "$@"')
  // `.ci/run` runs the real `npm ci`, `npm start` and `npm test`.
  script(
    join(bin, 'npm'),
    `case "$1" in
      ci | test) ;;
      start) shift; [ "$1" != -- ] || shift; exec dps-node "$@" ;;
      *) exit 1 ;;
    esac`,
  )
  return bin
}

function script(path: string, text: string): void {
  writeFileSync(path, `#!/bin/sh\n${text}\n`)
  chmodSync(path, 0o755)
}

async function run(
  [command, ...args]: string[],
  options: { cwd: string; env: NodeJS.ProcessEnv },
): Promise<{ code: number | null; output: string }> {
  const child = spawn(command!, args, {
    ...options,
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (text) => {
      output += text
    })
  }
  const [code] = await once(child, 'close')
  return { code, output }
}
