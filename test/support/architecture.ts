/**
 * The rules that the import graph of `src/` must keep. Files are given as path → text, so that
 * tests can show that each rule catches a violation.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join, posix, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import ts from 'typescript'

/** All modules with their layers. A file directly in `src/` is a module of its own. */
export const LAYERS: Readonly<Record<string, number>> = {
  base: 0,
  content: 1,
  'fs-layout': 1,
  leveldb: 1,
  placement: 1,
  health: 1,
  parsing: 1,
  'signed-history': 1,
  observability: 1,
  'api-protocol': 1,
  store: 2,
  network: 2,
  localfs: 2,
  client: 3,
  raft: 3,
  exchange: 3,
  metadata: 4,
  ingest: 5,
  read: 6,
  write: 7,
  healing: 8,
  publishing: 9,
  vault: 9,
  'protected-disks': 10,
  recovery: 11,
  drive: 10,
  'ephemeral-peer': 10,
  gateway: 12,
  'paired-device': 13,
  mount: 13,
  sync: 13,
  node: 13,
  config: 14,
  library: 15,
  cli: 15,
  'index.ts': 16,
}

/** Code that decides without clock, chance, I/O or waiting. */
const PURE = [
  /^raft\/core\//,
  /^sync\/plan\//,
  /^vault\/plan\//,
  /^metadata\/state-machine\/(apply|keys|command|session-rules)\.ts$/,
  /^metadata\/namespace\/(records|walk|fields)\.ts$/,
  /^metadata\/(commands\/|\w+\/(s3-)?commands\b)/,
]
/** The modules that pure code may import besides files of its own folder. */
const PURE_IMPORTS = /^(wire\/state|base|signed-history|content|placement|metadata)\//

/** Translates errors of libp2p that differ only in their text. */
const READS_FOREIGN_MESSAGES = new Set(['network/host/errors.ts'])

export type Rule =
  | 'module'
  | 'layer'
  | 'sideways'
  | 'index'
  | 'own-index'
  | 'index-logic'
  | 'cycle'
  | 'folder-cycle'
  | 'wire'
  | 'console'
  | 'error'
  | 'wording'
  | 'purity'
  | 'name'

export interface Violation {
  rule: Rule
  file: string
  detail: string
}

/** The TypeScript files of a folder of the project, as path → text. */
export function sources(folder = 'src'): Map<string, string> {
  const root = fileURLToPath(new URL(`../../${folder}`, import.meta.url))
  const files = new Map<string, string>()
  for (const entry of readdirSync(root, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile() || !/\.tsx?$/.test(entry.name)) continue
    const path = join(entry.parentPath, entry.name)
    files.set(
      path
        .slice(root.length + 1)
        .split(sep)
        .join('/'),
      readFileSync(path, 'utf8'),
    )
  }
  return files
}

interface Import {
  specifier: string
  /** Path inside `src/`, or undefined for a package. */
  target: string | undefined
}

/** @param files path inside `src/` (forward slashes) → text; generated `wire/` is included. */
export function checkArchitecture(files: ReadonlyMap<string, string>): Violation[] {
  const violations: Violation[] = []
  const graph = new Map<string, string[]>()
  const add = (rule: Rule, file: string, detail: string) => violations.push({ rule, file, detail })
  /** Exported classes and types, with the file of each. */
  const types = new Map<string, string>()

  for (const [file, text] of files) {
    if (file.startsWith('wire/')) continue
    const source = ts.createSourceFile(file, text, ts.ScriptTarget.ES2022, true)
    const imports = importsOf(text, file, files)
    graph.set(
      file,
      imports.flatMap(({ target }) => (target === undefined ? [] : [target])),
    )
    if (LAYERS[moduleOf(file)] === undefined)
      add('module', file, `no such module: ${moduleOf(file)}`)
    for (const { target } of imports) {
      if (target !== undefined) checkImport(file, target, files, add)
    }
    checkCode(source, file, imports, add)
    if (!READS_FOREIGN_MESSAGES.has(file)) {
      for (const code of wordingTests(source)) add('wording', file, code)
    }
    for (const name of exportedTypes(source)) {
      const other = types.get(name)
      if (other !== undefined) add('name', file, `${name} is also the name of a type in ${other}`)
      types.set(name, file)
    }
  }
  for (const cycle of cyclesOf(graph)) add('cycle', cycle[0]!, cycle.join(' > '))
  for (const cycle of cyclesOf(folderGraph(graph))) {
    if (cycle.some((name) => name.endsWith('/'))) add('folder-cycle', cycle[0]!, cycle.join(' > '))
  }
  return violations
}

/**
 * Which folders and files import which of their siblings, at every depth inside the modules.
 * The names of folders end with a slash.
 */
function folderGraph(graph: ReadonlyMap<string, readonly string[]>): Map<string, string[]> {
  const folders = new Map<string, string[]>()
  for (const [file, targets] of graph) {
    for (const target of targets) {
      const [from, to] = [file.split(/(?<=\/)/), target.split(/(?<=\/)/)]
      const shared = from.findIndex((name, at) => name !== to[at])
      if (shared < 1) continue
      const sibling = (names: string[]) => names.slice(0, shared + 1).join('')
      folders.set(sibling(from), [...(folders.get(sibling(from)) ?? []), sibling(to)])
    }
  }
  return folders
}

function exportedTypes(source: ts.SourceFile): string[] {
  return source.statements.flatMap((statement) => {
    const isType =
      ts.isClassDeclaration(statement) ||
      ts.isInterfaceDeclaration(statement) ||
      ts.isTypeAliasDeclaration(statement)
    if (!isType || statement.name === undefined) return []
    const isExported = statement.modifiers?.some(({ kind }) => kind === ts.SyntaxKind.ExportKeyword)
    return isExported ? [statement.name.text] : []
  })
}

/** The module of a path inside `src/`: its first folder, or the file itself. */
export function moduleOf(file: string): string {
  const slash = file.indexOf('/')
  return slash === -1 ? file : file.slice(0, slash)
}

function importsOf(text: string, file: string, files: ReadonlyMap<string, string>): Import[] {
  // Finds imports of all kinds without parsing the rest of the file.
  return ts.preProcessFile(text, true).importedFiles.map(({ fileName: specifier }) => {
    if (!specifier.startsWith('.')) return { specifier, target: undefined }
    const path = posix.join(posix.dirname(file), specifier)
    return { specifier, target: files.has(path) ? path : path.replace(/\.js$/, '.ts') }
  })
}

function checkImport(
  file: string,
  target: string,
  files: ReadonlyMap<string, string>,
  add: (rule: Rule, file: string, detail: string) => void,
): void {
  const [from, to] = [moduleOf(file), moduleOf(target)]
  if (to === 'wire') {
    const isState = target.startsWith('wire/state/') && from === 'metadata'
    const allowed =
      isState || /(^|[/-])codec\.ts$/.test(file) || /^network\/(calls|frames)\//.test(file)
    if (!allowed) add('wire', file, `imports ${target}: only codec.ts and network's calls may`)
    return
  }
  if (from === to) {
    if (from.endsWith('.ts')) return
    if (target === `${to}/index.ts`) add('own-index', file, `imports its own module's index.ts`)
    const folder = /^[^/]+\/[^/]+\//.exec(target)?.[0]
    const entry = `${folder}index.ts`
    if (files.has(entry) && !file.startsWith(folder!) && target !== entry) {
      add('index', file, `imports ${target} past ${entry}`)
    }
    return
  }
  const [layerFrom, layerTo] = [LAYERS[from], LAYERS[to]]
  if (layerTo === undefined) {
    add('module', file, `imports ${target}, which is in no module`)
    return
  }
  if (layerFrom !== undefined && layerTo > layerFrom) {
    add('layer', file, `layer ${layerFrom} imports ${target} in layer ${layerTo}`)
  }
  if (layerTo === layerFrom) {
    add('sideways', file, `imports ${target}, in its own layer`)
  }
  if (!to.endsWith('.ts') && target !== `${to}/index.ts`) {
    add('index', file, `imports ${target} past ${to}/index.ts`)
  }
}

const PLAIN_ERRORS = new Set([
  'Error',
  'TypeError',
  'RangeError',
  'SyntaxError',
  'EvalError',
  'URIError',
  'AggregateError',
])

/** Names whose mere use makes code depend on time, chance or the outside. */
const IMPURE_NAMES = new Set([
  'Date',
  'performance',
  'process',
  'setTimeout',
  'setInterval',
  'setImmediate',
  'queueMicrotask',
  'fetch',
  'crypto',
  'Promise',
])

function checkCode(
  source: ts.SourceFile,
  file: string,
  imports: readonly Import[],
  add: (rule: Rule, file: string, detail: string) => void,
): void {
  const module = moduleOf(file)
  const pure = PURE.some((pattern) => pattern.test(file))
  const isIndex = file.endsWith('/index.ts')
  const at = (node: ts.Node) => `line ${source.getLineAndCharacterOfPosition(node.pos).line + 1}`

  if (isIndex) {
    for (const statement of source.statements) {
      if (!ts.isExportDeclaration(statement) && !ts.isImportDeclaration(statement)) {
        add('index-logic', file, `${at(statement)}: an index.ts only re-exports`)
      }
    }
  }
  if (pure) {
    const home = posix.dirname(file)
    for (const { specifier, target } of imports) {
      const near =
        target !== undefined && (target.startsWith(`${home}/`) || PURE_IMPORTS.test(target))
      if (!near) add('purity', file, `imports ${specifier}`)
    }
  }

  const visit = (node: ts.Node) => {
    if (ts.isPropertyAccessExpression(node) && ts.isIdentifier(node.expression)) {
      const owner = node.expression.text
      if (owner === 'console') add('console', file, `${at(node)}: console.${node.name.text}`)
      if (owner === 'process' && ['stdout', 'stderr', 'exit'].includes(node.name.text)) {
        if (module !== 'cli') add('console', file, `${at(node)}: process.${node.name.text}`)
      }
      if (pure && owner === 'Math' && node.name.text === 'random') {
        add('purity', file, `${at(node)}: Math.random`)
      }
    }
    if (
      (ts.isNewExpression(node) || ts.isCallExpression(node)) &&
      ts.isIdentifier(node.expression)
    ) {
      if (PLAIN_ERRORS.has(node.expression.text) && module !== 'base') {
        add('error', file, `${at(node)}: ${node.expression.text} instead of DpsError`)
      }
    }
    if (ts.isHeritageClause(node) && node.token === ts.SyntaxKind.ExtendsKeyword) {
      const name = node.types[0]?.expression
      if (name !== undefined && ts.isIdentifier(name) && PLAIN_ERRORS.has(name.text)) {
        if (module !== 'base') add('error', file, `${at(node)}: extends ${name.text}`)
      }
    }
    if (ts.isThrowStatement(node) && ts.isLiteralExpression(node.expression)) {
      add('error', file, `${at(node)}: throws a literal`)
    }
    if (pure) {
      if (ts.isIdentifier(node) && IMPURE_NAMES.has(node.text) && isUse(node)) {
        add('purity', file, `${at(node)}: ${node.text}`)
      }
      if (node.kind === ts.SyntaxKind.AsyncKeyword || ts.isAwaitExpression(node)) {
        add('purity', file, `${at(node)}: async`)
      }
    }
    ts.forEachChild(node, visit)
  }
  visit(source)
}

const TEXT_SEARCHES = new Set(['includes', 'startsWith', 'endsWith', 'match', 'search', 'indexOf'])

/** The expressions that compare a `message` or a `hint` with a fixed text or a pattern. */
export function wordingTests(source: ts.SourceFile): string[] {
  const nameOf = (node: ts.Node) =>
    (ts.isPropertyAccessExpression(node) ? node.name : node).getText()
  const isWording = (node?: ts.Node) =>
    node !== undefined && /^(message|rawMessage|hint)$/.test(nameOf(node))
  const isFixed = (node?: ts.Node) =>
    node !== undefined &&
    (ts.isStringLiteralLike(node)
      ? node.text !== ''
      : ts.isRegularExpressionLiteral(node) ||
        ts.isTemplateExpression(node) ||
        (ts.isIdentifier(node) && /^[A-Z_]+$/.test(node.text)))
  const isTest = (node: ts.Node) => {
    if (ts.isSwitchStatement(node)) return isWording(node.expression)
    if (ts.isBinaryExpression(node) && /^[!=]==$/.test(node.operatorToken.getText())) {
      const { left, right } = node
      return (isWording(left) && isFixed(right)) || (isFixed(left) && isWording(right))
    }
    if (!ts.isCallExpression(node) || !ts.isPropertyAccessExpression(node.expression)) return false
    const { expression: owner, name } = node.expression
    const [argument] = node.arguments
    if (name.text === 'test' || name.text === 'exec') return isWording(argument)
    return TEXT_SEARCHES.has(name.text) && isWording(owner) && isFixed(argument)
  }
  const found: string[] = []
  const visit = (node: ts.Node) => {
    if (isTest(node)) found.push(node.getText())
    ts.forEachChild(node, visit)
  }
  visit(source)
  return found
}

/** False for a property's or member's own name: `state.process` uses no global. */
function isUse(node: ts.Identifier): boolean {
  const { parent } = node
  if (ts.isPropertyAccessExpression(parent) || ts.isQualifiedName(parent)) {
    return ts.isPropertyAccessExpression(parent) && parent.expression === node
  }
  const named = parent as Partial<ts.NamedDeclaration>
  return named.name !== node
}

/** One cycle per strongly connected component (Tarjan), as a path that ends where it began. */
function cyclesOf(graph: ReadonlyMap<string, readonly string[]>): string[][] {
  const order = new Map<string, number>()
  const low = new Map<string, number>()
  const stack: string[] = []
  const onStack = new Set<string>()
  const cycles: string[][] = []
  const visit = (node: string) => {
    order.set(node, order.size)
    low.set(node, order.get(node)!)
    stack.push(node)
    onStack.add(node)
    for (const next of graph.get(node) ?? []) {
      if (!graph.has(next)) continue
      if (!order.has(next)) {
        visit(next)
        low.set(node, Math.min(low.get(node)!, low.get(next)!))
      } else if (onStack.has(next)) low.set(node, Math.min(low.get(node)!, order.get(next)!))
    }
    if (low.get(node) !== order.get(node)) return
    const members = stack.splice(stack.indexOf(node))
    for (const member of members) onStack.delete(member)
    const itself = graph.get(node)?.includes(node) ?? false
    if (members.length > 1 || itself) cycles.push(shortestCycle(graph, node, new Set(members)))
  }
  for (const node of graph.keys()) if (!order.has(node)) visit(node)
  return cycles
}

function shortestCycle(
  graph: ReadonlyMap<string, readonly string[]>,
  start: string,
  members: ReadonlySet<string>,
): string[] {
  const queue: string[][] = [[start]]
  const seen = new Set<string>()
  for (let path = queue.shift(); path !== undefined; path = queue.shift()) {
    for (const next of graph.get(path.at(-1)!) ?? []) {
      if (next === start) return [...path, start]
      if (!members.has(next) || seen.has(next)) continue
      seen.add(next)
      queue.push([...path, next])
    }
  }
  return [start]
}

/** `from > to` for every pair of modules of which one imports the other, sorted. */
export function moduleEdges(files: ReadonlyMap<string, string>): string[] {
  const edges = new Set<string>()
  for (const [file, text] of files) {
    if (file.startsWith('wire/')) continue
    for (const { target } of importsOf(text, file, files)) {
      if (target === undefined || moduleOf(target) === moduleOf(file)) continue
      edges.add(`${moduleOf(file)} > ${moduleOf(target)}`)
    }
  }
  return [...edges].sort()
}
