/**
 * Writes `docs/reference/api.md` from the comments in `protos/dps/api`.
 *
 *   node scripts/api-reference.mjs
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const FOLDER = 'protos/dps/api/v1'

/** For each service a method that can be tried without changing anything, its request, and a field of its answer. */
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
  S3Service: ['ListKeys', {}],
  SyncService: ['CheckFolder', { path: '/' }, 'position'],
  VaultService: ['ListVaults', {}],
  VersionsService: ['ListVersions', { path: '/photo.jpg' }],
}

const PYTHON_CLIENT = `import json, os, struct, urllib.request


def post(method, content_type, body):
    url = f"{os.environ['API']}/dps.api.v1.{method}"
    headers = {"authorization": f"Bearer {os.environ['TOKEN']}", "content-type": content_type}
    return urllib.request.urlopen(urllib.request.Request(url, body, headers))


def call(method, request):
    with post(method, "application/json", json.dumps(request).encode()) as answer:
        return json.load(answer)


def stream(method, request):
    body = json.dumps(request).encode()
    with post(method, "application/connect+json", struct.pack(">BI", 0, len(body)) + body) as answer:
        while True:
            is_end, length = struct.unpack(">BI", answer.read(5))
            message = json.loads(answer.read(length))
            if not is_end:
                yield message
            elif "error" in message:
                raise RuntimeError(message["error"])
            else:
                return`

const INTRO = `# API

Everything that the commands and the web app do, other programs can do too. Each method is served as JSON over HTTP, as gRPC, gRPC-Web and Connect, on the port of the API (4180).
[Formats](../internals/formats.md#local-api) describes this in detail, and the plain HTTP routes for the bytes of files.

In the examples, \`API\` is the address of the node, and \`TOKEN\` a token:

\`\`\`sh
dps-node token create my-program --read-only   # S3Service and some other methods need an admin's: leave the option out
\`\`\`

The examples use these files:

\`\`\`sh
dps-node put photo.jpg /photo.jpg
dps-node publish photo.jpg
\`\`\`

The examples in Python need no packages, only this file, \`dps.py\`:

<!-- saved as dps.py -->
\`\`\`python
${PYTHON_CLIENT}
\`\`\`

A method whose answer is a *stream* sends many messages. Over HTTP, each message follows five bytes: a flag for the last one, and the length. Libraries for gRPC do this for you, for example \`grpcio\` with the files in \`protos/\`. In JavaScript, use the \`ApiClient\`
[of this package](../tutorial/getting-started.md#use-it-from-a-program).

The JSON is [protobuf's own](https://protobuf.dev/programming-guides/json/):

- Fields have names like \`sizeBytes\`. Answers also have those that are 0, false or empty.
- 64-bit integers, such as sizes, ids, versions and times, are strings: \`"sizeBytes": "1024"\`. Requests may also have numbers. Only nanoseconds may be larger than 2^53 - 1: send them as strings, or they are rounded.
- Enums have the names of their values: \`"kind": "ENTRY_KIND_FILE"\`. A request with an unknown value or field is refused. An answer of a later version may have one.
- Each method has a request and a response of its own. A message that methods share is their only field: \`ShowPolicy\` answers \`{"policy": {…}}\`.

The \`ApiClient\` has numbers, strings like \`'file'\`, and the shared message itself.

Errors have a \`code\`, a \`message\`, and often a hint: \`{"code": "not_found", "message": "…", "details": [{"debug": {"hint": "…"}}]}\`.
Messages are for people and may change. Where programs must tell errors of the same code apart, there is also a \`reason\`, in the detail \`ErrorInfo\` or beside the code. Treat an unknown one as none.

| reason | meaning |
|---|---|
| \`CONTENT_GONE\` | the write counted on stored bytes that were removed or rewritten meanwhile. The file was not changed: repeat the call |
| \`IS_BUCKET\` | a path begins with \`/photos\`, and there is only the bucket \`s3://photos\`, which an S3 client has made |
| \`OTHER_FORMAT\` | data or a peer has another format than this program. It is not damaged, and nothing was changed |
| \`READ_REFUSED\` | the store of a vault answers, but withholds an object or a part of a listing. Nothing is known to be damaged |
| \`DISK_FULL\` | a disk has no room for the write, and waiting won't help. Its HTTP status is 507. Rate limits have the same code, without a reason |
| \`OVERFLOW_AWAY\` | a disk is full, and files can't move to the overflow vault now. Repeat the write later |
| \`QUOTA_EXCEEDED\` | the quota of a folder has no room for the change |
| \`NEEDS_UPLOAD\` | the node can't or may not read the local path that the call names: upload the bytes |
| \`NODE_STOPPING\` | the node ended the call because it stops: repeat the call when it is back |
| \`NODE_UNREACHABLE\` | only from \`ApiClient\` and commands: the node refused or closed the connection. A call that was under way may have taken effect |
| \`NODE_NOT_RUNNING\` | only from commands: no node runs on the data directory |
`

export function apiReference() {
  const texts = readdirSync(join(ROOT, FOLDER))
    .sort()
    .map((name) => [name, readFileSync(join(ROOT, FOLDER, name), 'utf8')])
  const messages = new Map(texts.flatMap(([, text]) => [...fieldsByMessage(text)]))
  const services = texts.flatMap(([name, text]) => servicesOf(text).map((each) => [name, each]))
  const sections = services
    .sort(([, a], [, b]) => (a.name < b.name ? -1 : 1))
    .map(([file, service]) => sectionOf(file, service, messages))
  return [INTRO, ...sections].join('\n')
}

function sectionOf(file, { name, about, methods }, messages) {
  const rows = methods.map(({ name, about, request, streams }) => {
    const fields = (messages.get(request) ?? []).map((field) => `\`${field}\``).join(', ')
    const text = [streams, about].filter((part) => part !== '').join(' ')
    return `| \`${name}\` | ${text.replaceAll('|', '\\|')} | ${fields} |`
  })
  const table = ['| method | what it does | request |', '|---|---|---|', ...rows].join('\n')
  const head = `## ${name}\n\n${about}${about === '' ? '' : '\n\n'}`
  return `${head}${examplesOf(name, methods)}${table}\n\nTypes and answers: \`${FOLDER}/${file}\`\n`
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
    const streams = `${sends ? 'Takes a stream. ' : ''}${answers ? 'Answers with a stream.' : ''}`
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

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  writeFileSync(join(ROOT, 'docs/reference/api.md'), apiReference())
}
