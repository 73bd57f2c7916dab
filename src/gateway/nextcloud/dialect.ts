/** What Nextcloud adds to WebDAV: its addresses, entity tags of folders, and properties. */
import { createHash } from 'node:crypto'
import { isForS3Only, plainPath } from '../../metadata/index.js'
import { loginNameOf } from '../access/app-logins.js'
import { mayUse, type Principal, roleOf } from '../access/principal.js'
import { storedType } from '../http/media-types.js'
import { escapeXml } from '../http/xml.js'
import type { DeviceControl, PathInfo, QuotaControl } from '../services.js'
import { DavError } from '../webdav/errors.js'
import { keyOf } from '../webdav/properties.js'
import { type Dialect, PLAIN, pathIn } from '../webdav/request.js'
import { xmlOf } from '../webdav/xml.js'
import { type FilePaths, fileIdOf, longIdOf } from './file-ids.js'

const OC = 'http://owncloud.org/ns'
const NC = 'http://nextcloud.org/ns'
/** The name of the user in an address means nothing: the login decides what a caller sees. */
const ROOT = /^\/remote\.php\/(webdav|dav\/files\/[^/]*)(?=\/|$)/
const WITH_PREVIEW = /^(image\/(jpeg|png|webp|heic)$|video\/)/

export interface DialectComponents {
  quotas: Pick<QuotaControl, 'sizeOf'>
  devices: Pick<DeviceControl, 'clusterId'>
  filePaths: Pick<FilePaths, 'remember'>
}

interface Viewer extends Pick<DialectComponents, 'filePaths'> {
  principal: Principal
  clusterId: string
}

const PROPERTIES: Readonly<Record<string, (info: PathInfo, viewer: Viewer) => string | undefined>> =
  {
    [`${OC} id`]: longIdOf,
    [`${OC} fileid`]: (info) => `${fileIdOf(info)}`,
    [`${OC} size`]: ({ sizeBytes }) => `${sizeBytes}`,
    [`${OC} permissions`]: (info, { principal }) => permissionsOf(info, principal),
    // Apps show the files of another owner as shares.
    [`${OC} owner-id`]: (_, { principal }) => escapeXml(loginNameOf(principal.user)),
    [`${OC} checksums`]: ({ sha256 }) =>
      sha256 && xmlOf({ namespace: OC, name: 'checksum' }, checksumText(sha256)),
    // A recovered cluster has another id. The desktop client then uploads the files that are missing, and doesn't delete them.
    [`${OC} data-fingerprint`]: (_, { clusterId }) => escapeXml(clusterId),
    [`${NC} has-preview`]: (info, { filePaths }) => {
      const hasPreview = info.kind === 'file' && WITH_PREVIEW.test(storedType(info.name))
      if (hasPreview) filePaths.remember(info)
      return `${hasPreview}`
    },
  }

/** @param address the path of the request. Answers use the same root */
export function dialectOf(
  { quotas, devices, filePaths }: DialectComponents,
  address: string,
  principal: Principal,
): Dialect {
  const viewer = { principal, filePaths, clusterId: devices.clusterId() }
  return {
    prefix: ROOT.exec(address)?.[0] ?? `/remote.php/dav/files/${loginNameOf(principal.user)}`,
    pathIn: filePathIn,
    replacesOnlyFiles: true,
    etagOf: (info) => (info?.kind === 'directory' ? folderEtag(info, viewer) : PLAIN.etagOf(info)),
    properties: {
      // Also those that we lack. Otherwise one person could set properties that steer the apps of others.
      namespaces: [OC, NC],
      contentOf: (property, info) => PROPERTIES[keyOf(property)]?.(info, viewer),
      complete: async (info) =>
        info.kind === 'directory' && mayUse(principal, info.path)
          ? { ...info, sizeBytes: await quotas.sizeOf(info.id) }
          : info,
    },
    headersOf: (info) => ({
      'oc-fileid': longIdOf(info),
      ...(info.sha256 && { 'oc-checksum': checksumText(info.sha256) }),
    }),
  }
}

function filePathIn(address: string): string | undefined {
  const root = ROOT.exec(address)?.[0]
  if (root === undefined) return undefined
  // Apps join paths with and without slashes at their ends.
  const path = plainPath(pathIn(address.slice(root.length).replace(/\/+/g, '/'), ''))
  // Listings hide it. An app would upload a folder with this name, miss it later, and delete its own.
  if (isForS3Only(path)) throw new DavError(403, `the name ${path.slice(0, 200)} is reserved`)
  return path
}

/** Apps skip a folder while its tag stays the same. So it also changes with the rights of the viewer. */
function folderEtag({ id, version }: PathInfo, { clusterId, principal }: Viewer): string {
  const facts = JSON.stringify([clusterId, id, version, roleOf(principal), principal.paths])
  return `"${createHash('sha256').update(facts).digest('hex').slice(0, 24)}"`
}

/** G: read. W: write. C, K: add files, folders. D, N, V: delete, rename, move. */
function permissionsOf({ path, kind }: PathInfo, principal: Principal): string {
  if (!principal.verbs.has('write') || !mayUse(principal, path)) return 'G'
  const isTop = path === '/' || !mayUse(principal, path.slice(0, path.lastIndexOf('/')) || '/')
  return `G${isTop ? '' : 'DNV'}${kind === 'directory' ? 'CK' : 'W'}`
}

function checksumText(sha256: Uint8Array): string {
  return `SHA256:${Buffer.from(sha256).toString('hex')}`
}
