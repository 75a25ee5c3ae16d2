//! `librbd`: block images.
