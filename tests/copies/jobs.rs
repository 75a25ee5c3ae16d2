//! Jobs under the leading monitor.
