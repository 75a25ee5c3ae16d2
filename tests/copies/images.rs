//! Images that move in and out as streams and virtual disks.
