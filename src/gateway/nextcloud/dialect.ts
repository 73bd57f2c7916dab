/** Nextcloud's extensions to WebDAV: its URLs, ETags for folders, and additional properties. */
import { createHash } from 'node:crypto'
import { posix } from 'node:path'
import { isForS3Only, plainPath } from '../../metadata/index.js'
import { loginNameOf } from '../access/app-logins.js'
import { mayUse, type Principal, roleOf, writeScopeOf } from '../access/principal.js'
import type { ApiCall } from '../api/api-call.js'
import { storedType } from '../http/media-types.js'
import { escapeXml } from '../http/xml.js'
import type {
  DeviceControl,
  NamespaceFiles,
  PathInfo,
  QuotaControl,
  RollbackControl,
} from '../services.js'
import { DavError } from '../webdav/errors.js'
import { keyOf, mtimeOf } from '../webdav/properties.js'
import { type Dialect, PLAIN, pathIn } from '../webdav/request.js'
import { DAV, NC, OC, type XmlName, xmlOf } from '../webdav/xml.js'
import { checksumText } from './checksum-operations.js'
import { type FilePaths, fileIdOf, longIdOf } from './file-ids.js'

/**
 * Matches the WebDAV root of a URL path. The user name in it is ignored, because the credentials
 * determine what a caller sees.
 */
const ROOT = /^\/remote\.php\/(webdav|dav\/files\/[^/]*)(?=\/|$)/
const WITH_PREVIEW = /^(image\/(jpeg|png|webp|heic)$|video\/)/
export const FAVORITE = `${OC} favorite`
/**
 * Property in which the iOS app links a live photo to its video, and vice versa, by storing the
 * other file's ID.
 */
const LIVE_PHOTO = `${NC} metadata-files-live-photo`

export interface DialectComponents {
  namespace: Pick<NamespaceFiles, 'stars'>
  quotas: Pick<QuotaControl, 'sizeOf'>
  devices: Pick<DeviceControl, 'clusterId'>
  rollbacks: Pick<RollbackControl, 'latest'>
  filePaths: Pick<FilePaths, 'remember'>
}

interface Viewer extends Pick<DialectComponents, 'filePaths'> {
  principal: Principal
  rollbackId: string
  /** Identifies the state of the drive. It changes when the drive is replaced or rolled back. */
  fingerprint: string
  /** IDs of the entries that the caller has starred. Loaded only if the request asks for them. */
  favorites?: ReadonlySet<number>
}

/**
 * Reports the caller as the owner of every file, because apps display files with a different owner
 * as shares.
 */
const ownerOf = (_: PathInfo, { principal }: Viewer) => escapeXml(loginNameOf(principal.user))

const PROPERTIES: Readonly<Record<string, (info: PathInfo, viewer: Viewer) => string | undefined>> =
  {
    [`${DAV} getcontenttype`]: (info) => (info.kind === 'file' ? mediaTypeOf(info) : undefined),
    [`${DAV} getlastmodified`]: (info) => new Date(modifiedSOf(info) * 1000).toUTCString(),
    [`${OC} id`]: (info, { rollbackId }) => longIdOf(info, rollbackId),
    [`${OC} fileid`]: (info) => `${fileIdOf(info)}`,
    [`${OC} size`]: ({ sizeBytes }) => `${sizeBytes}`,
    [`${OC} permissions`]: (info, { principal }) => permissionsOf(info, principal),
    [`${OC} owner-id`]: ownerOf,
    [`${OC} owner-display-name`]: ownerOf,
    [FAVORITE]: ({ id }, { favorites }) => (favorites?.has(id) ? '1' : '0'),
    [`${OC} checksums`]: ({ sha1, sha256 }) => {
      const known = [sha1 && checksumText('SHA1', sha1), sha256 && checksumText('SHA256', sha256)]
      const text = known.filter((each) => each !== undefined).join(' ')
      return text === '' ? undefined : xmlOf({ namespace: OC, name: 'checksum' }, text)
    },
    // When the fingerprint changes, the desktop client uploads files that are missing on the server
    // instead of deleting them locally.
    [`${OC} data-fingerprint`]: (_, { fingerprint }) => escapeXml(fingerprint),
    [`${NC} has-preview`]: (info, { filePaths }) => {
      const hasPreview = info.kind === 'file' && WITH_PREVIEW.test(mediaTypeOf(info))
      if (hasPreview) filePaths.remember(info)
      return `${hasPreview}`
    },
  }

/** The properties that the node computes for Nextcloud's apps. */
export const NEXTCLOUD_PROPERTIES: readonly XmlName[] = Object.keys(PROPERTIES).map((key) => {
  const [namespace = '', name = ''] = key.split(' ')
  return { namespace, name }
})

/** Returns the media type of an entry, without parameters such as the charset. */
export function mediaTypeOf({ name, kind }: Pick<PathInfo, 'name' | 'kind'>): string {
  return kind === 'directory' ? 'httpd/unix-directory' : storedType(name).split(';')[0]!
}

/**
 * Returns the modification time in seconds since the epoch. The result is at least 1, because the
 * desktop client skips files with an earlier time.
 */
export function modifiedSOf(info: Pick<PathInfo, 'attributes'>): number {
  return Math.max(1, Math.floor(mtimeOf(info) / 1000))
}

/** Returns the IDs of the entries that the caller has starred. */
export async function favoritesOf(
  { namespace }: Pick<DialectComponents, 'namespace'>,
  { options, scope }: ApiCall,
): Promise<Set<number>> {
  const ids = new Set<number>()
  for await (const page of namespace.stars.list({ ...options, scope }))
    for (const { id } of page) ids.add(id)
  return ids
}

/**
 * Creates the Nextcloud dialect of WebDAV for one request.
 * @param address the URL path of the request. Responses use the same root
 */
export async function dialectOf(
  components: DialectComponents,
  address: string,
  call: ApiCall,
): Promise<Dialect> {
  const { namespace, quotas, devices, rollbacks, filePaths } = components
  const { principal, options } = call
  const { id: rollbackId } = await rollbacks.latest(options)
  const fingerprint = devices.clusterId() + rollbackId
  const viewer: Viewer = { principal, filePaths, rollbackId, fingerprint }
  const setters: Record<string, (path: string, text: string) => Promise<void>> = {
    // rclone sends the checksums back when it sets a modification time. They are ignored, because
    // the node only reports checksums that it computed itself.
    [`${OC} checksums`]: async () => {},
    [FAVORITE]: (path, text) => namespace.stars.set([path], ['1', 'true'].includes(text), options),
  }
  return {
    prefix: ROOT.exec(address)?.[0] ?? `/remote.php/dav/files/${loginNameOf(principal.user)}`,
    pathIn: filePathIn,
    replacesOnlyFiles: true,
    isGenerous: true,
    keepsSha1: true,
    etagOf: (info) => (info?.kind === 'directory' ? folderEtag(info, viewer) : PLAIN.etagOf(info)),
    properties: {
      // This includes properties that we don't implement. Otherwise one user could set properties
      // that affect the behaviour of other users' apps.
      has: (property) => [OC, NC].includes(property.namespace) && keyOf(property) !== LIVE_PHOTO,
      contentOf: (property, info) => PROPERTIES[keyOf(property)]?.(info, viewer),
      setterOf: (property) => setters[keyOf(property)],
      complete: async (info, wanted) => {
        if (!viewer.favorites && wanted.some((property) => keyOf(property) === FAVORITE))
          viewer.favorites = await favoritesOf(components, call)
        return info.kind === 'directory' && mayUse(principal, info.path)
          ? { ...info, sizeBytes: await quotas.sizeOf(info.id) }
          : info
      },
    },
    headersOf: (info, etag) => {
      // The app may request the file by its ID next.
      filePaths.remember(info)
      return {
        'oc-fileid': longIdOf(info, rollbackId),
        'x-nc-ownerid': loginNameOf(principal.user),
        'x-nc-permissions': permissionsOf(info, principal),
        ...(etag && { 'oc-etag': etag }),
        ...(info.sha256 && { 'oc-checksum': checksumText('SHA256', info.sha256) }),
      }
    },
  }
}

function filePathIn(address: string): string | undefined {
  const root = ROOT.exec(address)?.[0]
  if (root === undefined) return undefined
  // Apps are inconsistent about leading and trailing slashes when they join paths.
  const path = plainPath(pathIn(address.slice(root.length).replace(/\/+/g, '/'), ''))
  // Listings hide this name. An app would upload such a folder, later find it missing on the
  // server, and delete its local copy.
  if (isForS3Only(path)) throw new DavError(403, `the name ${path.slice(0, 200)} is reserved`)
  return path
}

/**
 * Computes the ETag of a folder. Apps skip a folder as long as its ETag is unchanged, so the ETag
 * also depends on the viewer's permissions.
 */
function folderEtag({ id, version }: PathInfo, { fingerprint, principal }: Viewer): string {
  const { paths, readOnlyPaths = [] } = principal
  const facts = JSON.stringify([
    fingerprint,
    id,
    version,
    roleOf(principal),
    paths,
    ...readOnlyPaths,
  ])
  return `"${createHash('sha256').update(facts).digest('hex').slice(0, 24)}"`
}

/**
 * Returns the permission letters of an entry: G (read), W (write), C (add files), K (add folders),
 * D (delete), N (rename) and V (move).
 */
function permissionsOf({ path, kind }: PathInfo, principal: Principal): string {
  const writable = writeScopeOf(principal)
  if (!writable.has(path)) return 'G'
  const isMovable = path !== '/' && writable.has(posix.dirname(path)) && writable.hasTree(path)
  return `G${isMovable ? 'DNV' : ''}${kind === 'directory' ? 'CK' : 'W'}`
}
