/** The `put`, `expire`, `mkdir`, `mv` and `rm` commands, which modify the namespace. */

import { lstat } from 'node:fs/promises'
import { basename, posix, resolve } from 'node:path'
import type { PutEvent } from '../../api-protocol/index.js'
import { DpsError, forEachConcurrently, shellWord, toDpsError } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { formatDuration, parseDuration } from '../../config/index.js'
import type { CliCommand, CommandContext, Operand, Options } from '../api/context.js'
import { newestOf } from '../api/newest-target.js'
import { RetryingNode } from '../api/retrying-node.js'
import { clusterPath, parseAnyTarget } from '../api/target.js'
import { sourceOf } from '../local/sources.js'
import { expectedOf } from '../options.js'
import { EXIT_PARTIAL, usageError } from '../output/errors.js'
import { count, localDay, localMinute, shown, someOf } from '../output/format.js'
import { confirmLoss } from '../questions.js'
import { PutReport } from './report.js'

/** Default destination of `put`. The file or folder is stored there under its own name. */
const ROOT = '/'

/**
 * Implements `put`: stores a local file or folder, stdin or a published CID at a path in the drive.
 * The node reads local files directly if it can; otherwise this process uploads them.
 */
export const put: CliCommand = async (context, [source, target], options) => {
  const given = String(source)
  const path = target === undefined ? ROOT : clusterPath(String(target))
  const recursive = options.recursive === true
  const { chunkSizeBytes, chunker } = context.settings.publish
  const ttlMs = Number(options.ttl ?? 0)
  const policy = (options.policy as string | undefined) ?? ''
  const expected = expectedOf(options)
  const wire = { policy, chunkSizeBytes, chunker, ...(ttlMs > 0 && { ttlMs }), ...expected }
  const report = new PutReport(context, { quiet: options.quiet === true })
  const { signal, progressHz } = context
  if (options.move) return await putAndRemove(context, given, path, options)
  if (options.force) throw usageError('--force applies only to --move')
  const weaken = (paths: readonly string[]) => weakenPolicies(context, paths, policy, options)
  if (given === '-') {
    if (target === undefined || path.endsWith('/')) {
      throw usageError(
        'a file name is required when reading from stdin',
        'for example: dps-node put - /notes.txt',
      )
    }
    const { client } = await context.node()
    context.progress.start('uploading')
    const onEvent = (event: PutEvent) => report.process(event)
    await client.put(context.io.stdin, path, { ...wire, progressHz, onEvent, signal })
    await weaken(report.keptPolicies)
    return report.finish()
  }
  const cid = await publishedAt(context, given)
  if (cid !== undefined)
    return await putContent(context, cid, target, { policy, ttlMs, ...expected }, weaken)
  const local = await sourceOf(context.io.cwd, given, { recursive, verb: 'put' })
  const { client, offline } = await context.node()
  const { path: at, dev, ino } = local
  if (local.isDirectory && !offline) {
    const { noteImportSize } = await import('./import-size.js')
    const advice =
      "it won't fit. Add a disk, or use --move if the folder is on one of the drive's disks"
    const quiet = options.quiet === true
    await noteImportSize(context, client, { local: at, path, policy, advice, quiet })
  }
  context.progress.start('uploading')
  const forceRead = options.forceRead === true
  const request = {
    source: { path: at, dev, ino },
    path,
    recursive,
    forceRead,
    progressHz,
    ...wire,
  }
  const node = new RetryingNode(context, client)
  const putPath = ({ namespace }: ApiClient) =>
    namespace.putPath({ ...request, since: node.since }, { signal })
  // Don't retry on a remote node, which hasn't responded yet, or with `--if-version`, because an
  // interrupted attempt may have changed the version.
  const isRepeated = !offline && !context.isRemote && expected.version === undefined
  if (isRepeated) await node.notePosition(path)
  try {
    await report.follow(isRepeated ? node.stream(putPath) : putPath(client))
  } catch (error) {
    const { code, reason, message } = toDpsError(error)
    if (report.begun || reason !== 'NEEDS_UPLOAD') throw error
    // The node is running inside this process, so uploading from here would fail in the same way.
    if (offline) throw new DpsError(code, message)
    // The node can't read the path, perhaps because it runs in a container or as another user.
    // Upload the files from this process instead.
    const { uploadTree } = await import('./put.js')
    const init = { local: at, name: basename(at), path, forceRead, ...wire }
    await uploadTree(context, client, report, init)
  }
  await weaken(report.keptPolicies)
  if (ttlMs === 0 || report.isNew) return report.finish()
  noteOldFolder(context, report.path, ttlMs)
  return report.finish() || EXIT_PARTIAL
}

/** Maximum number of paths in the question of {@link weakenPolicies}. */
const LISTED_MAX = 10
/** Number of files whose policies are changed concurrently. */
const POLICIES_AT_ONCE = 8

/**
 * Asks whether the files that a put has left with their redundancy should get the weaker policy of
 * `--policy`, and applies it.
 */
async function weakenPolicies(
  context: CommandContext,
  paths: readonly string[],
  policy: string,
  { yes }: Options,
): Promise<void> {
  if (policy === '' || paths.length === 0) return
  context.progress.clear()
  await confirmLoss(context, {
    warning: `the policy ${shown(policy)} removes copies of ${count(paths.length, 'file')} that the drive already had: ${someOf(paths.slice(0, LISTED_MAX), paths.length)}`,
    force: yes === true,
    outcome: 'the upload has finished, and those files keep their copies',
    hint: 'continue with: --yes',
  })
  const { client } = await context.node()
  await forEachConcurrently(POLICIES_AT_ONCE, paths, async (path) => {
    await client.durability.applyPolicy({ path, policy, force: true }, { signal: context.signal })
  })
}

/** Implements `put -r --move`: validates the arguments and starts the move. */
async function putAndRemove(
  context: CommandContext,
  given: string,
  target: string,
  options: Options,
): Promise<number> {
  if (options.ttl !== undefined || options.ifVersion !== undefined)
    throw usageError("--move can't be combined with --ttl or --if-version")
  const recursive = options.recursive === true
  const source = await sourceOf(context.io.cwd, given, { recursive, verb: 'move' })
  if (!source.isDirectory)
    throw usageError(`--move requires a folder, but ${given} is a file or a symlink`)
  const { chunkSizeBytes, chunker } = context.settings.publish
  const { moveFolder } = await import('./move.js')
  return await moveFolder(context, {
    local: source.path,
    path: target.endsWith('/') ? posix.join(target, basename(source.path)) : target,
    storage: { policy: String(options.policy ?? ''), chunkSizeBytes, chunker },
    force: options.force === true,
    yes: options.yes === true,
    quiet: options.quiet === true,
  })
}

/**
 * Returns the CID that an argument refers to. Returns undefined if the argument is not a plain CID,
 * or if a local file with that name exists.
 */
async function publishedAt(context: CommandContext, given: string): Promise<string | undefined> {
  const target = await parseAnyTarget(given).catch(() => undefined)
  if (target === undefined || target.names.length > 0) return undefined
  const isLocal = await lstat(resolve(context.io.cwd, given)).catch(() => undefined)
  return isLocal === undefined ? (await newestOf(context, target)).cid : undefined
}

/**
 * Timeout for adding a CID to the drive with `put`. It is long because the node may have to fetch
 * the data first.
 */
const PUT_CONTENT_TIMEOUT_MS = 24 * 3600_000

/** Adds a published file or folder to the drive at the given path, and returns the exit code. */
async function putContent(
  context: CommandContext,
  cid: string,
  target: Operand,
  how: { policy: string; ttlMs: number; version?: number },
  weaken: (paths: readonly string[]) => Promise<void>,
): Promise<number> {
  if (target === undefined) {
    throw usageError(
      'a destination path is required for a CID',
      `for example: dps-node put ${cid} /photo.jpg`,
    )
  }
  const { client } = await context.node()
  const request = { cid, path: clusterPath(String(target)), ...how }
  context.progress.waiting('fetching missing data')
  const answer = await client.namespace.putContent(request, {
    signal: context.signal,
    timeoutMs: PUT_CONTENT_TIMEOUT_MS,
  })
  const { path, files, directories, leftOut } = answer
  if (context.json) context.value({ event: 'added', cid, path, files, directories, leftOut })
  else context.line(`added ${context.verbose ? `${cid} ` : ''}${shown(path)}`)
  await weaken(answer.keptPolicies)
  if (leftOut === 0) return 0
  context.note(`skipped ${count(leftOut, 'entry', 'entries')}, because names must be valid UTF-8`)
  return EXIT_PARTIAL
}

/**
 * Tells the user that `--ttl` was not applied because the folder already existed and may contain
 * older files that must not expire.
 */
function noteOldFolder(context: CommandContext, path: string, ttlMs: number): void {
  context.note(
    `${shown(path)} already existed, so it was not set to expire; to make it expire, run: dps-node expire ${shellWord(path)} ${formatDuration(ttlMs)}`,
  )
}

/**
 * Implements `expire`: schedules a file or folder for removal after a duration, or cancels the
 * expiry if given `never`.
 */
export const expire: CliCommand = async (context, [given, after], options) => {
  const path = clusterPath(String(given))
  const text = String(after)
  const ttlMs = text === 'never' ? 0 : parseDuration(text)
  if (ttlMs === undefined || (ttlMs === 0 && text !== 'never')) {
    throw usageError(
      `invalid duration: ${JSON.stringify(text)}`,
      'accepted: never, or a duration like 30d',
    )
  }
  const { client } = await context.node()
  const { signal } = context
  const request = { path, ttlMs, ...expectedOf(options) }
  const { expiresAtMs } = await client.namespace.setExpiry(request, { signal })
  const time = expiresAtMs === 0 ? null : new Date(expiresAtMs).toISOString()
  if (context.json) context.value({ event: 'set', path, expires: time })
  else if (time === null) context.line(`${shown(path)} does not expire`)
  else context.line(`${shown(path)} will be removed at ${localMinute(time)}`)
}

/**
 * Implements `mkdir`: creates folders in the drive. An existing folder is an error unless `-p` is
 * given.
 */
export const mkdir: CliCommand = async (context, [given], options) => {
  const paths = (given as string[]).map(clusterPath)
  const parents = options.parents === true
  const { client } = await context.node()
  const { signal } = context
  for (const path of paths) {
    const made = await client.namespace.mkdir({ path, parents }, { signal }).catch((error) => {
      throw error instanceof DpsError && error.code === 'NOT_FOUND' && !parents
        ? new DpsError(error.code, error.message, {
            hint: 'create the missing parent folders with: -p',
          })
        : error
    })
    if (context.json) {
      const { version, created } = made
      context.value({ event: 'made', path: made.path, version, created })
    } else if (made.created) {
      context.line(`made ${shown(made.path)}/`)
    }
  }
}

/**
 * Implements `mv`: moves or renames an entry, and warns about users whose access rights still refer
 * to the old path.
 */
export const move: CliCommand = async (context, [from, to], options) => {
  const paths = { from: clusterPath(String(from)), to: clusterPath(String(to)) }
  const { client } = await context.node()
  const { ifVersion, ifTargetVersion } = options as Record<string, number | undefined>
  const request = { ...paths, versionFrom: ifVersion, versionTo: ifTargetVersion }
  const moved = await client.namespace.move(request, { signal: context.signal })
  if (context.json) {
    const { path, version, replaced } = moved
    context.value({ event: 'moved', from: paths.from, path, version, replaced })
  } else {
    context.line(`moved ${shown(paths.from)} to ${shown(moved.path)}`)
  }
}

/**
 * Implements `rm`: removes each path, continuing after failures. Exits with 3 if only some of the
 * paths were removed.
 */
export const remove: CliCommand = async (context, [given], options) => {
  const paths = (given as string[]).map(clusterPath)
  const how = { recursive: options.recursive === true, ...expectedOf(options) }
  if (how.version !== undefined && paths.length > 1) {
    throw usageError(
      '--if-version can only be used with a single path',
      'remove the paths one at a time',
    )
  }
  const { client } = await context.node()
  const { signal } = context
  const failures: unknown[] = []
  let last: { path: string; keptUntilMs: number; historyUntilMs: number } | undefined
  for (const path of paths) {
    try {
      const answer = await client.namespace.removePath({ path, ...how }, { signal })
      last = { ...answer, path }
    } catch (error) {
      if (signal.aborted || paths.length === 1) throw error
      failures.push(error)
      context.noteAsIs(`not removed: ${toDpsError(error).message}`)
      continue
    }
    const { keptUntilMs } = last
    const keptUntil = keptUntilMs > 0 ? new Date(keptUntilMs).toISOString() : null
    if (context.json) context.value({ event: 'removed', path, keptUntil })
    else context.line(`removed ${shown(path)}`)
  }
  if (last !== undefined && last.keptUntilMs > 0 && !context.json) {
    const until = localDay(last.keptUntilMs)
    context.note(
      `kept in the trash until ${until}; to restore it, run: dps-node restore ${shellWord(last.path)}`,
    )
    if (last.historyUntilMs > last.keptUntilMs) {
      const latest = localDay(last.historyUntilMs)
      context.note(
        `version history may keep using its space until ${latest}; see: dps-node history retention show`,
      )
    }
  }
  if (failures.length === paths.length) throw failures[0]
  return failures.length > 0 ? EXIT_PARTIAL : 0
}
