/**
 * Handles SEARCH, which Nextcloud apps use for their media view and search, and REPORT, which they
 * use to list favourites.
 */
import { isInScope } from '../../metadata/index.js'
import { loginNameOf } from '../access/app-logins.js'
import { LISTING_BYTES } from '../limits/budget.js'
import type { PathInfo } from '../services.js'
import { DavError } from '../webdav/errors.js'
import { keyOf, wantedIn } from '../webdav/properties.js'
import { sendProperties } from '../webdav/property-operations.js'
import { type DavRequest, notFound, readDocument, statOf } from '../webdav/request.js'
import { childrenOf, OC } from '../webdav/xml.js'
import { type DialectComponents, dialectOf, FAVORITE, favoritesOf } from './dialect.js'
import type { FilePaths } from './file-ids.js'
import { type Candidate, queryIn, type SearchQuery } from './search-query.js'

/**
 * Maximum number of search results that one scan of the namespace returns. A scan keeps at most
 * twice as many in memory.
 */
const RESULTS_PER_SCAN = 4000

export interface SearchComponents extends DialectComponents {
  filePaths: Pick<FilePaths, 'remember' | 'cached'>
}

/**
 * Handles SEARCH by sending the properties of the entries that match the query. A query for a
 * single file ID is served from the path cache if possible.
 */
export async function search(given: DavRequest, components: SearchComponents): Promise<void> {
  const { call } = given
  const document = await readDocument(given, 'searchrequest')
  const favorites = await favoritesOf(given, call)
  const query = queryIn(document, { name: loginNameOf(call.principal.user), favorites })
  const dialect = await dialectOf(components, query.address, call)
  const path = dialect.pathIn(query.address)
  if (path === undefined) throw new DavError(400, 'the search scope must be under /files/')
  call.usePaths([path], { isScoped: true })
  const request = { ...given, dialect, path }
  if ((await statOf(request, path))?.kind !== 'directory') throw notFound(path)
  const known = query.fileId && (await components.filePaths.cached(query.fileId, call))
  const info = known && isInScope([path], known) && (await statOf(request, known))
  if (!info) await call.memory.reserveResponse(LISTING_BYTES, call.options)
  await sendProperties(request, query.wanted, info ? [[info]] : resultsOf(request, query))
}

/**
 * Yields the results of a query in sorted batches. The namespace has no suitable index, so each
 * batch scans all entries that the caller can see and keeps the ones that come next in the sort
 * order.
 */
async function* resultsOf(
  { namespace, call, path }: Pick<DavRequest, 'namespace' | 'call' | 'path'>,
  { accepts, compare, limit, fileId }: SearchQuery,
  resultsPerScan = RESULTS_PER_SCAN,
): AsyncGenerator<PathInfo[]> {
  let after: Candidate | undefined
  for (let left = limit; left > 0; left -= resultsPerScan) {
    const wanted = Math.min(left, resultsPerScan)
    let found: PathInfo[] = []
    let before: Candidate | undefined
    const trim = () => {
      found = found.sort(compare).slice(0, wanted)
      before = found[wanted - 1]
    }
    const isNext = (entry: Candidate) =>
      !(after && compare(entry, after) <= 0) && !(before && compare(entry, before) > 0)
    const pages = namespace.search('', path, {
      ...call.options,
      scope: call.scope,
      limit: fileId === undefined ? Number.POSITIVE_INFINITY : 1,
      filter: { accepts: (entry) => isNext(entry) && accepts(entry) },
    })
    for await (const page of pages) {
      found.push(...page)
      if (found.length >= 2 * wanted) trim()
    }
    trim()
    yield found
    if (found.length < wanted) return
    after = found.at(-1)
  }
}

/**
 * Handles a `filter-files` REPORT by listing the caller's starred entries under the requested path.
 * No other filter is supported.
 */
export async function reportFavorites(request: DavRequest): Promise<void> {
  const { namespace, call, path } = request
  const document = await readDocument(request, 'filter-files', OC)
  const rules = childrenOf(childrenOf(document).find(({ name }) => name === 'filter-rules'))
  if (rules.map(keyOf).join() !== FAVORITE) throw new DavError(400, 'only favourites can be listed')
  await call.memory.reserveResponse(LISTING_BYTES, call.options)
  async function* below() {
    for await (const page of namespace.stars.list({ ...call.options, scope: call.scope }))
      yield page.filter((info) => info.kind !== 'symlink' && isInScope([path], info.path))
  }
  await sendProperties(request, wantedIn(document), below())
}
