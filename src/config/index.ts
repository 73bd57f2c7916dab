/**
 * Settings: combines the defaults, `config.toml`, the environment and flags into one validated
 * object.
 *
 * Goals: a single table drives parsing, validation, the commented `config.toml`, `config show` and
 * the documentation. Every error names the setting that caused it.
 *
 * Non-goals: deciding what a setting does, which is up to the node's components.
 */
export * from './config.js'
export { lostSettingsError, updateConfigCopy } from './copy.js'
export { saveSetting } from './save.js'
