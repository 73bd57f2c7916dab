/** What Nextcloud adds to WebDAV: its addresses, entity tags of folders, and properties. */
import { createHash } from 'node:crypto'
import { isForS3Only, plainPath } from '../../metadata/index.js'
import { loginNameOf } from '../access/app-logins.js'
import { mayUse, type Principal, roleOf } from '../access/principal.js'
import type { ApiCall } from '../api/api-call.js'
import { storedType } from '../http/media-types.js'
import { escapeXml } from '../http/xml.js'
import type { DeviceControl, PathInfo, QuotaControl, SetBackControl } from '../services.js'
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
  setBacks: Pick<SetBackControl, 'latest'>
  filePaths: Pick<FilePaths, 'remember'>
}

interface Viewer extends Pick<DialectComponents, 'filePaths'> {
  principal: Principal
  setBackId: string
  /** Changes when the drive is replaced or set back. */
  fingerprint: string
}

const PROPERTIES: Readonly<Record<string, (info: PathInfo, viewer: Viewer) => string | undefined>> =
  {
    [`${OC} id`]: (info, { setBackId }) => longIdOf(info, setBackId),
    [`${OC} fileid`]: (info) => `${fileIdOf(info)}`,
    [`${OC} size`]: ({ sizeBytes }) => `${sizeBytes}`,
    [`${OC} permissions`]: (info, { principal }) => permissionsOf(info, principal),
    // Apps show the files of another owner as shares.
    [`${OC} owner-id`]: (_, { principal }) => escapeXml(loginNameOf(principal.user)),
    [`${OC} checksums`]: ({ sha256 }) =>
      sha256 && xmlOf({ namespace: OC, name: 'checksum' }, checksumText(sha256)),
    // When it changes, the desktop client uploads the files that are missing, and doesn't delete them.
    [`${OC} data-fingerprint`]: (_, { fingerprint }) => escapeXml(fingerprint),
    [`${NC} has-preview`]: (info, { filePaths }) => {
      const hasPreview = info.kind === 'file' && WITH_PREVIEW.test(storedType(info.name))
      if (hasPreview) filePaths.remember(info)
      return `${hasPreview}`
    },
  }

/** @param address the path of the request. Answers use the same root */
export async function dialectOf(
  { quotas, devices, setBacks, filePaths }: DialectComponents,
  address: string,
  { principal, options }: ApiCall,
): Promise<Dialect> {
  const { id: setBackId } = await setBacks.latest(options)
  const viewer = { principal, filePaths, setBackId, fingerprint: devices.clusterId() + setBackId }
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
      'oc-fileid': longIdOf(info, setBackId),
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
function folderEtag({ id, version }: PathInfo, { fingerprint, principal }: Viewer): string {
  const facts = JSON.stringify([fingerprint, id, version, roleOf(principal), principal.paths])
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
