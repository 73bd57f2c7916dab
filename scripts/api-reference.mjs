/**
 * Makes the generated part of `docs/reference/api.md` from the comments in `protos/dps/api`. See
 * `reference.mjs`.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const FOLDER = 'protos/dps/api/v1'

/**
 * For each service a method that can be tried without changing anything, its request, and a field
 * of its answer.
 */
const EXAMPLES = {
  AccessService: ['WhoAmI', {}, 'role'],
  BytesService: ['ReadBytes', { path: '/photo.jpg' }],
  ClusterService: ['ClusterStatus', {}, 'members'],
  ContentService: ['Stat', { cid: 'z…' }, 'sizeBytes'],
  DeviceService: ['ListDevices', {}],
  DiskService: ['ListDisks', {}, 'disks'],
  DurabilityService: ['RepairStatus', {}],
  EditService: ['OpenRead', { path: '/photo.jpg' }],
  HistoryService: ['ShowRetention', {}],
  MonitorService: ['ReadSamples', { rangeMs: 3_600_000 }],
  NamespaceService: ['StatPath', { path: '/photo.jpg' }],
  NodeService: ['Id', {}, 'peerId'],
  RecoveryService: ['InspectRecovery', {}, 'json'],
  S3Service: ['ListKeys', {}],
  SyncService: ['CheckFolder', { path: '/' }, 'position'],
  VaultService: ['ListVaults', {}],
  VersionsService: ['ListVersions', { path: '/photo.jpg' }],
}

/** The table of the reasons of errors, from the comments in `ERROR_REASONS`. */
function reasons() {
  const source = readFileSync(join(ROOT, 'src/base/errors.ts'), 'utf8')
  const [table] = /^const ERROR_REASONS = .*?^\}/ms.exec(source)
  const rows = [...table.matchAll(/\/\*\*(.*?)\*\/\s+(\w+):/gs)].map(
    ([, meaning, name]) => `| \`${name}\` | ${meaning.replace(/\n +\*/g, '').trim()} |\n`,
  )
  return `## Reasons\n\n| reason | meaning |\n|---|---|\n${rows.join('')}`
}

export function apiReference() {
  const texts = readdirSync(join(ROOT, FOLDER))
    .sort()
    .map((name) => [name, readFileSync(join(ROOT, FOLDER, name), 'utf8')])
  const messages = new Map(texts.flatMap(([, text]) => [...fieldsByMessage(text)]))
  const services = texts.flatMap(([name, text]) => servicesOf(text).map((each) => [name, each]))
  const sections = services
    .sort(([, a], [, b]) => (a.name < b.name ? -1 : 1))
    .map(([file, service]) => sectionOf(file, service, messages))
  return [reasons(), ...sections].join('\n')
}

function sectionOf(file, { name, about, methods }, messages) {
  const rows = methods.map(({ name, about, request, streams }) => {
    const fields = (messages.get(request) ?? []).map((field) => `\`${field}\``).join(', ')
    const text = [about, streams].filter((part) => part !== '').join(' ')
    return `| \`${name}\` | ${text.replaceAll('|', '\\|')} | ${fields} |`
  })
  const table = ['| method | what it does | request |', '|---|---|---|', ...rows].join('\n')
  const head = `## ${name}\n\n${about}${about === '' ? '' : '\n\n'}`
  return `${head}${examplesOf(name, methods)}${table}\n\nThe request and response types are defined in \`${FOLDER}/${file}\`.\n`
}

function examplesOf(service, methods) {
  if (!(service in EXAMPLES)) throw new Error(`${service} has no example in ${import.meta.url}`)
  const [method, request, field] = EXAMPLES[service]
  const json = JSON.stringify(request)
  const curl = (type) =>
    `curl --fail-with-body $API/dps.api.v1.${service}/${method} \\\n` +
    `  -H "authorization: Bearer $TOKEN" -H 'content-type: application/${type}' \\\n`
  const args = `"${service}/${method}", ${json.replaceAll('":', '": ')}`
  const isStream = methods.find(({ name }) => name === method).streams !== ''
  const prefix = `\\0\\0\\0\\0\\${json.length.toString(8)}`
  const shell = isStream
    ? `printf '${prefix}${json}' | ${curl('connect+json')}  --data-binary @- --output -`
    : `${curl('json')}  -d '${json}'`
  const python = isStream
    ? `from dps import stream\nfor message in stream(${args}):\n    print(message)`
    : `from dps import call\nprint(call(${args})${field === undefined ? '' : `["${field}"]`})`
  return `\`\`\`sh\n${shell}\n\`\`\`\n\n\`\`\`python\n${python}\n\`\`\`\n\n`
}

/** The comment directly above a line, as one text. */
function commentAbove(lines, at) {
  const found = []
  for (let i = at - 1; /^\s*\/\/( |$)/.test(lines[i] ?? ''); i--) {
    found.unshift(lines[i].replace(/^\s*\/\/ ?/, ''))
  }
  const text = found.map((line) => (line === '' ? '\n\n' : `${line} `)).join('')
  return text.startsWith('------') ? '' : text.replace(/ *\n/g, '\n').trim()
}

function servicesOf(text) {
  const lines = text.split('\n')
  const services = []
  for (const [at, line] of lines.entries()) {
    const service = /^service (\w+)/.exec(line)
    if (service !== null) {
      services.push({ name: service[1], about: commentAbove(lines, at), methods: [] })
    }
    const method = /^ {2}rpc (\w+)\((stream )?(\w+)\) returns \((stream )?/.exec(line)
    if (method === null) continue
    const [, name, sends, request, answers] = method
    const streams = `${sends ? 'The request is a stream. ' : ''}${answers ? 'The response is a stream.' : ''}`
    const about = commentAbove(lines, at).replaceAll('\n\n', ' ')
    services.at(-1).methods.push({ name, request, about, streams: streams.trim() })
  }
  return services
}

/** The names of the fields in JSON, without those of messages inside others. */
function fieldsByMessage(text) {
  const messages = new Map()
  const pattern = /^message (\w+) \{(?:([^\n]*)\}|\n(.*?)^\})$/gms
  for (const [, name, line = '', lines = line] of text.matchAll(pattern)) {
    const own = lines.replace(/^ {2}(message|enum) .*?^ {2}\}$/gms, '')
    const fields = [...own.matchAll(/^\s*(?:repeated |optional )?[\w.<>, ]+? (\w+) = \d+/gm)]
    messages.set(
      name,
      fields.map(([, field]) => field.replace(/_(\w)/g, (_all, letter) => letter.toUpperCase())),
    )
  }
  return messages
}
