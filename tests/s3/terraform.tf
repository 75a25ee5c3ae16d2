variable "round" {}

provider "aws" {
  s3_use_path_style           = true
  skip_credentials_validation = true
  skip_requesting_account_id  = true
  default_tags { tags = { "round${var.round}" = "yes" } }
}

resource "aws_s3_bucket" "site" { bucket = "site" }
resource "aws_s3_bucket_website_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  index_document { suffix = "index${var.round}.html" }
}
resource "aws_s3_bucket_notification" "site" {
  bucket = aws_s3_bucket.site.id
  queue {
    queue_arn     = "arn:aws:sqs:::hook"
    events        = ["s3:ObjectCreated:*"]
    filter_prefix = "${var.round}/"
  }
}

data "aws_iam_policy_document" "read" {
  statement {
    actions   = ["s3:GetObject"]
    resources = ["${aws_s3_bucket.site.arn}/${var.round}/*"]
  }
}
resource "aws_iam_policy" "read" { policy = data.aws_iam_policy_document.read.json }
resource "aws_iam_user" "bob" {
  name          = "bob"
  path          = "/${var.round}/"
  force_destroy = true
}
resource "aws_iam_access_key" "bob" {
  user   = aws_iam_user.bob.name
  status = var.round == "1" ? "Active" : "Inactive"
}
resource "aws_iam_user_policy" "bob" {
  user   = aws_iam_user.bob.name
  policy = data.aws_iam_policy_document.read.json
}
resource "aws_iam_group" "staff" { name = "staff" }
resource "aws_iam_user_group_membership" "bob" {
  user   = aws_iam_user.bob.name
  groups = [aws_iam_group.staff.name]
}
resource "aws_iam_group_policy_attachment" "staff" {
  group      = aws_iam_group.staff.name
  policy_arn = aws_iam_policy.read.arn
}

resource "aws_iam_openid_connect_provider" "cluster" {
  url            = "https://cluster.test"
  client_id_list = ["client${var.round}"]
}
resource "aws_iam_role" "app" {
  description = "round ${var.round}"
  assume_role_policy = jsonencode({ Version = "2012-10-17", Statement = [{
    Effect    = "Allow"
    Action    = "sts:AssumeRoleWithWebIdentity"
    Principal = { Federated = aws_iam_openid_connect_provider.cluster.arn }
    Condition = { StringEquals = { "cluster.test:sub" = "app${var.round}" } }
  }] })
}
resource "aws_iam_role_policy_attachment" "app" {
  role       = aws_iam_role.app.name
  policy_arn = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
}
