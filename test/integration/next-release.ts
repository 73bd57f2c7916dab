/**
 * Builds a later release from these sources, as docs/internals/hacking.md tells a developer to make one. Its files have a
 * colour: a further field of a sealed record and of the API, with a command and a method that set it.
 */
import { execFile } from 'node:child_process'
import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { FEATURE_LEVEL } from '../../src/base/index.js'
import { packageVersion } from '../../src/config/index.js'
import { ROOT } from '../support/processes.js'
import { tempDir } from '../support/temp.js'

const [major, minor] = packageVersion().split('.').map(Number)
export const NEXT_VERSION = `${major}.${minor! + 1}.0`

const SOURCES = ['bin', 'patches', 'protos', 'scripts', 'src']
const MANIFESTS = ['package.json', 'package-lock.json', 'tsconfig.json']
const TAG = 9_000
const END = /$/

/** A file, a place in it, and the replacement. `$&` is the text at that place. */
const CHANGES: [path: string, place: string | RegExp, text: string][] = [
  ['package.json', /"version": ".*"/, `"version": "${NEXT_VERSION}"`],
  ['src/base/format.ts', /FEATURE_LEVEL = \d+/, `FEATURE_LEVEL = ${FEATURE_LEVEL + 1}`],
  [
    'src/metadata/machine/feature-level.ts',
    END,
    `RELEASES.push({ name: '${NEXT_VERSION}', commands: [${TAG}], versions: {} })`,
  ],

  [
    'protos/dps/state/v1/namespace.proto',
    'message Attributes {',
    '$& optional string colour = 99;',
  ],
  [
    'protos/dps/state/v1/namespace.proto',
    END,
    'message SetColour { Place place = 1; string colour = 2; }',
  ],
  ['src/metadata/namespace/commands/table.ts', 'NAMESPACE_COMMANDS = [', '$& setColour,'],
  ['src/metadata/namespace/commands/table.ts', '{ setAttributes }', '{ setAttributes, setColour }'],
  [
    'src/metadata/namespace/commands/attributes.ts',
    END,
    `export const setColour = namespaceCommand({
      type: 'setColour', tag: ${TAG}, request: wire.SetColour, audit: null,
      apply(draft, { place, colour }) {
        const { directoryId, name, entry } = spotAt(draft, place)
        const attributes = { ...entry.attributes, colour }
        draft.changeEntry(directoryId, name, { ...entry, attributes, version: draft.version })
        return {}
      },
    })`,
  ],
  [
    'src/drive/open/open-files.ts',
    'async setUserAttribute(',
    `setColour(path, colour, call) {
      return this.#components.metadata.execute({ type: 'setColour', place: placeOf(path), colour }, call)
    }
    $&`,
  ],

  ['protos/dps/api/v1/namespace.proto', 'message PathEntry {', '$& string colour = 99;'],
  [
    'src/gateway/api/namespace-codec.ts',
    'path: info.path,',
    "$& colour: info.attributes.colour ?? '',",
  ],
  [
    'protos/dps/api/v1/edit.proto',
    'service EditService {',
    `message SetColourRequest { string path = 1; string colour = 2; }
    message SetColourResponse {}
    $& rpc SetColour(SetColourRequest) returns (SetColourResponse);`,
  ],
  [
    'src/gateway/api/edit-service.ts',
    'setUserAttribute: {',
    `setColour: {
      verb: 'write', paths: itsPath,
      run: ({ path, colour }, call) => editing.setColour(path, colour, call.options),
    },
    $&`,
  ],

  // The test needs no web app, which takes longer to build than all the rest.
  ['scripts/build-web.mjs', /function buildWeb\(.*\{/, '$& return [];'],
]

/** @returns the path of its program, which lasts until the test ends */
export async function buildNextRelease(): Promise<string> {
  const root = tempDir('dps-next-')
  for (const name of [...SOURCES, ...MANIFESTS])
    cpSync(join(ROOT, name), join(root, name), { recursive: true })
  symlinkSync(join(ROOT, 'node_modules'), join(root, 'node_modules'), 'junction')
  for (const [path, place, text] of CHANGES) {
    const before = readFileSync(join(root, path), 'utf8')
    const after = before.replace(place, text)
    if (after === before) throw new Error(`${path} no longer contains ${place}`)
    writeFileSync(join(root, path), after)
  }
  await promisify(execFile)(process.execPath, ['scripts/build.mjs', '--if-stale'], { cwd: root })
  return join(root, 'bin', 'dps-node.cjs')
}
