/**
 * Checks and creates the folders that users, devices and tokens are restricted to. If their folder
 * didn't exist, users would see an empty drive.
 */

import { DpsError, toDpsError } from '../../base/index.js'
import { checkPaths } from '../../metadata/index.js'
import type { NamespaceFiles } from '../services.js'
import type { ServiceOptions } from './api-call.js'

export type FolderMaker = Pick<NamespaceFiles, 'stat' | 'mkdir'>

export interface FolderSurvey {
  /**
   * Paths that don't exist and can be created as folders. A bucket with the same name counts as an
   * existing folder.
   */
  missing: string[]
  /**
   * Paths that can't be created as folders, because the path or one of its ancestors is a file or
   * symlink.
   */
  blocked: string[]
}

/**
 * Determines which paths are missing, and which are blocked by a file or symlink.
 *
 * @throws INVALID_ARGUMENT if a path is not a valid folder path
 */
export async function surveyFolders(
  namespace: FolderMaker,
  paths: readonly string[],
  options: ServiceOptions,
): Promise<FolderSurvey> {
  if (paths.length > 0) checkPaths(paths)
  const survey: FolderSurvey = { missing: [], blocked: [] }
  for (const path of paths.filter((path) => path !== '/')) {
    try {
      if ((await namespace.stat(path, options)).kind !== 'directory') survey.blocked.push(path)
    } catch (error) {
      const { code, reason } = toDpsError(error)
      if (code === 'FAILED_PRECONDITION') survey.blocked.push(path)
      else if (code !== 'NOT_FOUND') throw error
      else if (reason !== 'IS_BUCKET') survey.missing.push(path)
    }
  }
  return survey
}

/**
 * Checks that each path is or can become a folder, and returns the paths that don't exist yet.
 *
 * @throws INVALID_ARGUMENT if a path can't become a folder
 */
export async function checkFolders(
  namespace: FolderMaker,
  paths: readonly string[],
  options: ServiceOptions,
): Promise<string[]> {
  const { missing, blocked } = await surveyFolders(namespace, paths, options)
  if (blocked.length === 0) return missing
  throw new DpsError('INVALID_ARGUMENT', `${blocked[0]} can't be a folder: a file is in the way`, {
    hint: 'choose a different folder or rename the file',
  })
}

/**
 * Creates the folders, including their parents. Call this after saving the permissions, so that a
 * rejected request leaves no folders behind.
 */
export async function createFolders(
  namespace: FolderMaker,
  paths: readonly string[],
  options: ServiceOptions,
): Promise<void> {
  for (const path of paths) {
    await namespace.mkdir(path, { parents: true }, options).catch((cause) => {
      const { code, message } = toDpsError(cause)
      const text = `the permissions were saved, but the folder ${path} could not be created: ${message}`
      throw new DpsError(code, text, { cause })
    })
  }
}
