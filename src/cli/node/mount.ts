/** The `mount` and `umount` commands, which make the drive available as a local folder. */

import { randomUUID } from 'node:crypto'
import { closeSync, readdirSync, statSync, writeSync } from 'node:fs'
import { access, constants } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { DpsError, delay, isAlive, readOwnedFile, toDpsError } from '../../base/index.js'
import { ApiClient, checkDataFormat, readApiFile } from '../../client/index.js'
import type { CliCommand, CommandContext, Options } from '../api/context.js'
import { ownCommand } from '../api/own-command.js'
import { entryAt, readStateOf } from '../api/paths.js'
import { EXIT_PARTIAL, pathWord, tilde, usageError } from '../output/errors.js'
import { shown } from '../output/format.js'
import { LOG_FILE_VARIABLE, OWN_STDERR } from '../output/log-rotation.js'
import { awaitDrive, deviceConnector } from './mount-device.js'
import { kernelOptionsOf, ownerOf } from './mount-options.js'

const WAIT_MS = 120_000
const WAIT_STEP_MS = 250
/**
 * Maximum number of attempts to access the root of a new mount. A limit is needed because the
 * folder's permissions may deny access permanently.
 */
const ROOT_ATTEMPTS = 10
const CACHE_BYTES = 256 * 1024 * 1024

/**
 * Implements `mount`: mounts a folder of the drive with FUSE, served by a background process.
 * Without a folder, or with `ls`, it lists the current mounts.
 */
export const mount: CliCommand = async (context, [given], options) => {
  if (process.platform !== 'linux') {
    throw new DpsError('UNIMPLEMENTED', 'folders can only be mounted on Linux', {
      hint: 'on this system, use WebDAV or sync instead',
    })
  }
  if (options.serve !== undefined) return await serve(context, options)
  if (options.check === true) throw usageError("unknown option '--check'", 'omit it')
  if (given === undefined && options.reload === true) {
    throw usageError('--reload requires a folder', 'list the mounts with: dps-node mount ls')
  }
  if (given === undefined || given === 'ls') return await list(context)
  if (options.reload === true) return await reload(context, resolve(String(given)), options)
  if (!context.isDevice) {
    context.requireOwnNode(
      'mount',
      'omit --node and DPS_NODE to use the node on this machine, or mount the remote one over WebDAV: dps-node connect davfs2 --path /',
    )
  }
  const mounts = await import('../../mount/index.js')
  const givenFolder = resolve(String(given))
  const folder = mounts.mountPointOf(givenFolder)
  const kernelOptions = kernelOptionsOf(options)
  const owner = ownerOf(options)
  await removeDeadMount(folder)
  checkFolder(folder)
  const path = String(options.path ?? '/')
  if (options.wait === true) await nodeOf(context)
  const { client } = await context.running()
  const { at } = await readStateOf(context, client, options)
  const entry = await entryAt(client, path, { at, stale: at > 0, signal: context.signal })
  if (entry.kind !== 'directory') {
    throw new DpsError('FAILED_PRECONDITION', `${shown(path)} is not a folder`)
  }
  const isReader = context.isDevice && (await client.access.whoAmI({})).role === 'reader'
  const isReadOnly = options.readOnly === true || at > 0 || isReader
  if (options.inotify === true && isReadOnly) {
    throw usageError(
      '--inotify requires a writable mount',
      isReader
        ? 'this device is read-only, so omit --inotify'
        : 'give the watching program a read-only bind mount of a writable one',
    )
  }
  const { dataDir } = context.settings
  const { logPath, journalPath, lockFd } = await mounts.claimSlot(join(dataDir, 'mounts'), folder)
  await mounts.startKeeper({
    folder,
    source: `${mounts.SOURCE_PREFIX}${entry.path}`,
    isReadOnly,
    allowOther: options.allowOther === true,
    kernelOptions,
    logPath,
    lockFd,
    env: { [LOG_FILE_VARIABLE]: OWN_STDERR },
    server: [
      ...ownCommand(),
      'mount',
      '--data-dir',
      resolve(dataDir),
      '--serve',
      JSON.stringify({
        ...serverOptions(entry.path, at, options),
        folder,
        givenFolder,
        ...(options.inotify === true && { watchedAt: folder }),
        owner,
        client: randomUUID(),
        journalPath,
      }),
    ],
  })
  await awaitRootAttributes(folder)
  // Show the log so far, which reports what happened to files left over from the previous mount.
  for (const line of readOwnedFile(logPath).match(/.+/g) ?? []) context.note(shown(line))
  if (context.json) context.value({ event: 'mounted', folder, path: entry.path, isReadOnly })
  else context.line(`mounted ${shown(entry.path)} at ${shown(tilde(folder))}`)
}

/**
 * Retries until the root of a new mount is accessible.
 *
 * The root has mode 0 until the kernel has fetched its attributes, and the kernel discards
 * attributes that race with an invalidation. The first access by an unprivileged user can therefore
 * be denied.
 */
async function awaitRootAttributes(folder: string): Promise<void> {
  for (let attempt = 0; attempt < ROOT_ATTEMPTS; attempt++) {
    const error = await access(folder, constants.X_OK).catch((error) => error)
    if (error?.code !== 'EACCES') return
  }
}

/** Waits up to two minutes for the node to start, because the machine may still be booting. */
async function nodeOf(context: CommandContext): Promise<void> {
  const untilMs = performance.now() + WAIT_MS
  if (context.isDevice) return await awaitDrive(await context.deviceLink(), untilMs, context)
  // `findNode` gives up sooner on a node that is still opening its data directory.
  const find = () => context.findNode().catch(() => undefined)
  while ((await find()) === undefined && performance.now() < untilMs) {
    await delay(WAIT_STEP_MS, { signal: context.signal })
  }
}

/** Implements `umount`: unmounts a folder that was mounted with `mount`. */
export const umount: CliCommand = async (context, [given], options) => {
  const { listMounts, mountPointOf, unmount, unmountAndSave } = await import('../../mount/index.js')
  const folder = mountPointOf(resolve(String(given)))
  if (!listMounts().some((one) => one.folder === folder)) {
    throw new DpsError('NOT_FOUND', `no drive is mounted at ${shown(tilde(folder))}`, {
      hint: 'list the mounts with: dps-node mount ls',
    })
  }
  const onWait = () => context.note('saving the remaining changes to the drive')
  const unsaved =
    options.lazy === true
      ? await unmount(folder, { isLazy: true })
      : await unmountAndSave(folder, () => unmount(folder), { onWait, signal: context.signal })
  if (context.json) context.value({ event: 'unmounted', folder })
  else context.line(`unmounted ${shown(tilde(folder))}`)
  if (!unsaved) return
  context.noteAsIs(`warning: ${unsaved.message}`)
  return EXIT_PARTIAL
}

/** Implements `mount --reload`. */
async function reload(context: CommandContext, given: string, options: Options): Promise<void> {
  if (Object.keys(options).length > 1) {
    throw usageError("--reload can't change options", 'unmount the folder and mount it again')
  }
  const { mountPointOf, reloadMount } = await import('../../mount/index.js')
  const folder = mountPointOf(given)
  await reloadMount(folder, ownCommand().at(-1)!)
  if (context.json) context.value({ event: 'reloaded', folder })
  else context.line(`reloaded ${shown(tilde(folder))}`)
}

async function list(context: CommandContext): Promise<void> {
  const { listMounts } = await import('../../mount/index.js')
  const mounts = listMounts()
  if (context.json) for (const one of mounts) context.value(one)
  else if (mounts.length === 0) context.note('nothing is mounted')
  else {
    const rows = mounts.map(({ folder, path, isReadOnly }) => {
      return [shown(folder), shown(path), isReadOnly ? 'read-only' : '']
    })
    context.table([['FOLDER', 'PATH', ''], ...rows], 0)
  }
}

interface ServerOptions {
  folder: string
  givenFolder?: string
  path: string
  height: number
  isStrict: boolean
  linksAsCopies: boolean
  watchedAt?: string
  cacheBytes: number
  maxWaitMs?: number | undefined
  journalPath: string
  client: string
  owner?: { uid?: number; gid?: number }
}

function serverOptions(path: string, height: number, options: Options) {
  const consistency = options.consistency ?? 'close'
  if (consistency !== 'close' && consistency !== 'strict') {
    throw usageError(`invalid value for --consistency: ${consistency}`, 'accepted: close, strict')
  }
  const cacheBytes = Number(options.cache ?? CACHE_BYTES)
  const maxWaitMs = options.timeout as number | undefined
  const features = { linksAsCopies: options.linkAsCopy === true }
  return { path, height, isStrict: consistency === 'strict', cacheBytes, maxWaitMs, ...features }
}

/**
 * Serves the FUSE mount. This runs in the server process, which is started by the mount's
 * supervising keeper process.
 */
async function serve(context: CommandContext, options: Options): Promise<void> {
  const { settings, io, err } = context
  const mounts = await import('../../mount/index.js')
  const { serveMount, FUSE_FD, FUSE_READ_FD, READY_FD, RELOAD_EXIT_CODE, SUCCESSOR_VARIABLE } =
    mounts
  const given = JSON.parse(String(options.serve)) as ServerOptions
  let loggedSince: string | undefined
  const connectDevice = context.isDevice
    ? deviceConnector(await context.deviceLink(), (error) => onFailure(error))
    : undefined
  const connect = async (report: (since: string) => void) => {
    const onStale = (since: string) => {
      report(since)
      if (since === loggedSince) return
      loggedSince = since
      err.line(`${new Date().toISOString()} no quorum: changes made since ${since} may be missing`)
    }
    // The programs that use a mount can't see that its data is out of date.
    const reads = settings.api.staleReads && !given.isStrict ? { onStale } : {}
    if (connectDevice !== undefined) return await mounts.admitNode(await connectDevice(reads))
    const found = readApiFile(settings.dataDir)
    if (!found || !isAlive(found.pid)) return undefined
    // A mount outlives its node, which may be restarted with a different version.
    checkDataFormat(settings.dataDir)
    const client = new ApiClient({ url: found.url, token: found.token, ...reads })
    return found.checksVersion ? await mounts.admitNode(client) : client
  }
  const isSuccessor = io.env[SUCCESSOR_VARIABLE] !== undefined
  const onFailure = (thrown: unknown) => {
    const { message, cause } = toDpsError(thrown)
    const why = cause instanceof Error ? ` (${cause.message})` : ''
    err.line(`${new Date().toISOString()} ${message}${why}`)
  }
  const descriptors = { fd: FUSE_FD, readFd: FUSE_READ_FD }
  if (options.check === true) return await mounts.checkTakeover({ ...given, connect })
  const successor = { check: mounts.checkSuccessor, start: () => io.exit(RELOAD_EXIT_CODE) }
  await serveMount({ ...given, ...descriptors, successor, connect, isSuccessor, onFailure }, () => {
    try {
      writeSync(READY_FD, 'ready\n')
      closeSync(READY_FD)
    } catch {
      // An earlier server process has already reported that the mount is ready.
    }
  })
}

function checkFolder(folder: string): void {
  if (statSync(folder, { throwIfNoEntry: false })?.isDirectory() !== true) {
    throw new DpsError('NOT_FOUND', `${shown(tilde(folder))} is not a folder`, {
      hint: `create it with: mkdir -p ${tilde(folder)}`,
    })
  }
  if (readdirSync(folder).length === 0) return
  throw new DpsError('FAILED_PRECONDITION', `${shown(tilde(folder))} is not empty`, {
    hint: 'choose an empty folder: the mount would hide its files',
  })
}

/**
 * Unmounts a stale mount at `folder`. If its keeper process was killed, a mount fails every call
 * and would remain until the next reboot.
 *
 * @throws ALREADY_EXISTS if a working mount is there
 */
async function removeDeadMount(folder: string): Promise<void> {
  const { listMounts, unmount } = await import('../../mount/index.js')
  if (!listMounts().some((one) => one.folder === folder)) return
  try {
    statSync(folder)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOTCONN') throw error
    await unmount(folder, { isLazy: true })
    return
  }
  throw new DpsError('ALREADY_EXISTS', `a drive is already mounted at ${shown(tilde(folder))}`, {
    hint: `unmount it with: dps-node umount ${pathWord(folder)}`,
  })
}
