/**
 * The part of the gateway that a device uses. Importing this file on demand loads only that part,
 * whereas a dynamic import of the gateway's index would load all of its exports.
 */
export { DeviceProxy } from '../gateway/index.js'
