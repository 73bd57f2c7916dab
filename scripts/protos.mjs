/**
 * Generates `src/wire/` from `protos/`. Git ignores that folder: `npm ci` and every build make it.
 *
 *   node scripts/protos.mjs             writes src/wire/
 *   node scripts/protos.mjs --if-stale  only if one of its sources has changed
 *
 * `protos/dps/api/**` becomes ConnectRPC messages and services (buf, protoc-gen-es) in
 * `src/wire/api/`. There, `schema.ts` is a short list of them, and `plain.ts` and `types.ts` have
 * their plain types. `protos/dps/state/**` becomes the types and codecs in `src/wire/state/`. Every
 * other `protos/dps/<package>/v1/<name>.proto` becomes a protons codec in
 * `src/wire/<package>/<name>.ts`.
 */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const PROTOS = join(ROOT, 'protos')
const WIRE = join(ROOT, 'src', 'wire')
const STAMP = join(WIRE, '.stamp')
const GENERATORS = [
  'package-lock.json',
  'scripts/protos.mjs',
  'scripts/api-schema.mjs',
  'scripts/api-types.mjs',
  'scripts/state-codecs.mjs',
]

const { resolve } = createRequire(import.meta.url)

/** Relative to `protos/`, with forward slashes, sorted. */
function protoFiles() {
  return readdirSync(PROTOS, { recursive: true })
    .map((path) => path.replaceAll('\\', '/'))
    .filter((path) => path.endsWith('.proto'))
    .sort()
}

function sourceHash() {
  const hash = createHash('sha256')
  for (const path of [...GENERATORS, ...protoFiles().map((name) => `protos/${name}`)]) {
    hash.update(`${path}\0`).update(readFileSync(join(ROOT, path)))
  }
  return hash.digest('hex')
}

/** Programs are started by their paths, so that neither a shell nor `PATH` is needed. */
function buf(...args) {
  const options = { cwd: PROTOS, stdio: 'inherit' }
  execFileSync(process.execPath, [resolve('@bufbuild/buf/bin/buf'), ...args], options)
}

async function generateApi() {
  const plugin = {
    local: [process.execPath, resolve('@bufbuild/protoc-gen-es/bin/protoc-gen-es')],
    out: join(WIRE, 'api'),
    opt: ['target=ts', 'import_extension=js'],
  }
  const template = JSON.stringify({ version: 'v2', plugins: [plugin] })
  buf('generate', '--template', template, '--path', 'dps/api', '--path', 'grpc')
  const descriptors = join(WIRE, 'api.binpb')
  buf('build', '--path', 'dps/api', '--output', descriptors)
  const { apiSchema, apiTypesOf } = await import('./api-schema.mjs')
  const { apiTypes, plainTypes } = await import('./api-types.mjs')
  const types = apiTypesOf(readFileSync(descriptors))
  writeFileSync(join(WIRE, 'api', 'schema.ts'), apiSchema(types))
  writeFileSync(join(WIRE, 'api', 'plain.ts'), plainTypes(types))
  writeFileSync(join(WIRE, 'api', 'types.ts'), apiTypes(types))
  rmSync(descriptors)
}

async function generateCodecs() {
  const { generate } = await import('protons')
  for (const path of protoFiles()) {
    const [, name] = /^dps\/([a-z]+)\//.exec(path) ?? []
    if (name === undefined || name === 'api' || name === 'state') continue
    const output = join(WIRE, name)
    mkdirSync(output, { recursive: true })
    await generate(join(PROTOS, path), { path: [PROTOS], output })
  }
}

async function generateState() {
  const { stateCodecs } = await import('./state-codecs.mjs')
  mkdirSync(join(WIRE, 'state'))
  for (const [name, text] of Object.entries(stateCodecs(join(PROTOS, 'dps/state/v1')))) {
    writeFileSync(join(WIRE, 'state', name), text)
  }
}

/** Writes `src/wire/`, unless it was made from the same sources. */
export async function generateWire() {
  const hash = sourceHash()
  if (existsSync(STAMP) && readFileSync(STAMP, 'utf8') === hash) return
  rmSync(WIRE, { recursive: true, force: true })
  await generateApi()
  await generateCodecs()
  await generateState()
  writeFileSync(STAMP, hash)
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  if (!process.argv.includes('--if-stale')) rmSync(STAMP, { force: true })
  await generateWire()
}
