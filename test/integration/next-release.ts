/**
 * Builds a later release from these sources, as docs/internals/hacking.md tells a developer to make
 * one. Its files have a colour: an additional field in a sealed record and in the API, with a
 * command and a method that set it.
 */
import { FEATURE_LEVEL } from '../../src/base/index.js'
import { packageVersion } from '../../src/config/index.js'
import { buildChanged, type SourceChange } from '../support/changed-program.js'
import { tempDir } from '../support/temp.js'

const [major, minor] = packageVersion().split('.').map(Number)
export const NEXT_VERSION = `${major}.${minor! + 1}.0`

const TAG = 9_000
const END = /$/

const CHANGES: SourceChange[] = [
  ['package.json', /"version": ".*"/, `"version": "${NEXT_VERSION}"`],
  ['src/base/format.ts', /FEATURE_LEVEL = \d+/, `FEATURE_LEVEL = ${FEATURE_LEVEL + 1}`],
  [
    'src/metadata/state-machine/feature-level.ts',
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
      verb: 'write', paths: requestPath,
      run: ({ path, colour }, call) => editing.setColour(path, colour, call.options),
    },
    $&`,
  ],
]

/** @returns the path of its program, which lasts until the test ends */
export const buildNextRelease = () => buildChanged(tempDir('dps-next-'), CHANGES)
